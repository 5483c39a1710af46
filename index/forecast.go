package index

import "context"

// forecast is what one stream will read.
type forecast struct {
	req    ReadRequest // within its stretch
	cursor *cursor     // nil behind the last piece that can be known now
	pieces []piece     // as far as they were asked for
	// reach is how many of them lie in the first neededObjects, and objects in how many they lie.
	reach, objects int

	// needed bytes are being read now, and window bytes behind them are read ahead.
	needed, window int64
	// shareBytes is what the cache can keep of it between two reads.
	shareBytes int64
	// sliceBytes is that, or what one read needs. A much larger piece is fetched in slices of that size,
	// unless it has at most wholeBytes. Then it will be read in one turn.
	sliceBytes, wholeBytes int64
	// files tells that what this broker has sealed will probably be sent from the page cache.
	files bool
}

// forecast finds a request's first piece. Its errors are those that the read will meet.
func (a *readAhead) forecast(ctx context.Context, req ReadRequest) (*forecast, error) {
	_, c, err := a.seek(ctx, &req)
	if err != nil {
		return nil, err
	}

	f := &forecast{req: req, cursor: c}
	if err := f.extend(ctx); err != nil {
		return nil, err
	}
	return f, nil
}

// extend adds the next piece, if there is one.
func (f *forecast) extend(ctx context.Context) error {
	for {
		x, ok, err := f.cursor.next(ctx)
		if err != nil || !ok || x.FirstOffset >= f.req.UpTo {
			f.cursor = nil
			return err
		}

		passed := x.end() == f.cursor.resume.position && x.key == f.cursor.resume.key
		if !passed {
			f.add(x)
			return nil
		}
	}
}

func (f *forecast) add(x piece) {
	if len(f.pieces) == 0 || f.pieces[len(f.pieces)-1].key != x.key {
		f.objects++
	}

	f.pieces = append(f.pieces, x)
	if f.objects <= neededObjects {
		f.reach = min(len(f.pieces), aheadPieces)
	}
}

// neededBytes sums up the pieces that a read of so many bytes would wait for.
func (f *forecast) neededBytes(limit int) (bytes int) {
	for i := 0; bytes < limit; i++ {
		x, ok := f.piece(i)
		if !ok || i >= f.reach {
			break
		}
		bytes += int(x.Length)
	}
	return bytes
}

// piece returns piece number i without waiting. For a stream that reads ahead, it starts the load of
// a page that is missing, so that the next listing gets further.
func (f *forecast) piece(i int) (piece, bool) {
	for len(f.pieces) <= i && f.cursor != nil && (f.window > 0 || f.cursor.cheap()) {
		_ = f.extend(noWait) // The read meets the error when it comes there.
	}

	if i >= len(f.pieces) {
		return piece{}, false
	}
	return f.pieces[i], true
}

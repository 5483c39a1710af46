package index

import (
	"context"
	"io"

	"thermocline/index/internal/disk"
	"thermocline/wal/batch"
)

// Finding batches in a file takes a system call for each. With small batches that costs more than a
// copy of them all, so the search ends once it has made more than freeCalls, and one for every bytesPerCall.
const (
	freeCalls    = 32
	bytesPerCall = 4 << 10
	// callsPerFile is what opening a file and looking at its pages count for.
	callsPerFile = 8
)

const (
	// fileAnswerMin is the least that is worth more system calls than one write of a copy.
	fileAnswerMin = 64 << 10
	// fileExtentsMax bounds the extents of one answer.
	fileExtentsMax = 64
	// headBytes holds a batch's header, and a whole marker.
	headBytes = 128
)

// fileAnswer is an answer that stays in the page cache, in files of segments that this broker has sealed.
type fileAnswer struct {
	reader  *Reader
	req     ReadRequest
	files   map[string]*disk.Sealed
	batches []fileBatch
	bytes   int
	next    int64
	// transactional tells that some batch belongs to a transaction.
	transactional bool

	// calls were made to find the batches in so many bytes.
	calls, searched int
}

type fileBatch struct {
	file     *disk.Sealed
	at, size int64
	// head is the header, or all of a marker.
	head batch.Batch
}

// readFiles returns nil unless the request's first batches are in the page cache. It leaves everything unusual,
// such as gaps and losses, to a read into memory.
func readFiles(ctx context.Context, r *Reader, req ReadRequest, c cursor) *fileAnswer {
	cache := r.data.disk
	if cache == nil || !req.Files || req.FromStore || req.MaxBytes < fileAnswerMin {
		return nil
	}

	extents := sealedExtents(ctx, cache, &c, req.MaxBytes)
	if len(extents) == 0 {
		return nil
	}

	a := &fileAnswer{reader: r, req: req, next: req.Offset, files: map[string]*disk.Sealed{}}
	if !cache.InTime(func() { a.search(extents) }, a.release) {
		return nil
	}

	if a.bytes < fileAnswerMin || a.tooCostly() {
		a.release()
		return nil
	}
	return a
}

// sealedExtents lists extents until the cache lacks one, or they have enough bytes behind the first. The offset may lie at that one's end.
func sealedExtents(ctx context.Context, cache *disk.Cache, c *cursor, bytes int) (extents []piece) {
	for len(extents) == 0 || bytes > 0 && len(extents) < fileExtentsMax && c.cheap() {
		x, ok, err := c.next(ctx)
		if err != nil || !ok || !cache.HasSealed(x.key) {
			break
		}

		if len(extents) > 0 {
			bytes -= int(x.Length)
		}
		extents = append(extents, x)
	}
	return extents
}

func (a *fileAnswer) search(extents []piece) {
	for i := range extents {
		if extents[i].FirstOffset > a.next || !a.takeExtent(&extents[i]) {
			return
		}
	}
}

func (a *fileAnswer) tooCostly() bool { return a.calls > freeCalls+a.searched/bytesPerCall }

// takeExtent adds the wanted batches of an extent, and tells whether the answer can go on behind it.
func (a *fileAnswer) takeExtent(x *piece) bool {
	file := a.open(x.key)
	at := int64(x.Position)
	end := at + int64(x.Length)
	if file == nil || !file.Resident(at, end-at) {
		return false
	}

	for offset := x.FirstOffset; at < end; {
		b, ok := batchAt(file, at, end)
		asListed := ok && b.head.BaseOffset() == offset && b.head.LeaderEpoch() == x.epoch
		if !asListed || !a.takeBatch(b) {
			return false
		}

		offset = b.head.LastOffset() + 1
		at += b.size
		a.calls++
		a.searched += int(b.size)
		if a.tooCostly() {
			return false
		}
	}
	return true
}

// batchAt reads the head of the batch at a position. It returns false unless that lies before end.
func batchAt(file *disk.Sealed, at, end int64) (fileBatch, bool) {
	head := make(batch.Batch, min(headBytes, end-at))
	if len(head) < batch.HeaderLen || !file.Peek(head, at) {
		return fileBatch{}, false
	}

	size := head.Size()
	if size < batch.HeaderLen || int64(size) > end-at || head.IsControl() && size > len(head) {
		return fileBatch{}, false
	}
	return fileBatch{file: file, at: at, size: int64(size), head: head[:min(size, len(head))]}, true
}

// takeBatch adds a batch unless it lies before the answer. It returns false if the answer ends before it.
func (a *fileAnswer) takeBatch(b fileBatch) bool {
	if b.head.LastOffset() < a.next {
		return true
	}

	fits := a.bytes+int(b.size) <= a.req.MaxBytes || a.req.MinOne && a.bytes == 0
	if !fits || b.head.BaseOffset() >= a.req.UpTo || a.req.HideGaps && b.head.Count() == 0 {
		return false
	}

	a.batches = append(a.batches, b)
	a.bytes += int(b.size)
	a.next = b.head.LastOffset() + 1
	a.transactional = a.transactional || b.head.IsTransactional()
	return true
}

func (a *fileAnswer) open(key string) *disk.Sealed {
	if a.files[key] == nil {
		a.files[key] = a.reader.data.disk.OpenSealed(key)
		a.calls += callsPerFile
	}
	return a.files[key]
}

// sent begins no read-ahead, since the next answer will mostly be in the page cache too.
func (a *fileAnswer) sent(bytes int) {
	a.reader.count.delivered.Add(int64(bytes))
	a.reader.data.disk.NoteSent(int64(bytes))
}

func (a *fileAnswer) release() {
	for _, file := range a.files {
		file.Release()
	}
}

// InFiles tells that the answer has no Pieces, and is to be taken from Files.
func (d *Data) InFiles() bool { return d.files != nil }

// Files returns the whole batches that fit into maxBytes, their size, and the offset after them. With minOne the
// first batch is returned whatever its size. Others may have the same files, so only ReadAt and Outer may be used.
func (d *Data) Files(maxBytes int, minOne bool) (ranges []*io.SectionReader, bytes int, next int64) {
	next = d.files.req.Offset
	var run fileBatch // batches that lie one behind the other
	endRun := func() {
		if run.size > 0 {
			ranges = append(ranges, io.NewSectionReader(run.file, run.at, run.size))
		}
	}

	for i, b := range d.files.batches {
		if bytes+int(b.size) > maxBytes && (i > 0 || !minOne) {
			break
		}
		bytes += int(b.size)
		next = b.head.LastOffset() + 1

		if b.file == run.file && b.at == run.at+run.size {
			run.size += b.size
		} else {
			endRun()
			run = b
		}
	}

	endRun()
	return ranges, bytes, next
}

// resume returns the place behind the answer's last batch that ends before an offset.
func (a *fileAnswer) resume(offset int64) (found place) {
	for _, b := range a.batches {
		if next := b.head.LastOffset() + 1; next <= offset {
			found = place{key: b.file.Key(), position: uint32(b.at + b.size), offset: next}
		}
	}
	return found
}

package tiering

import (
	"context"
	"fmt"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// EachSegment calls fn with the row of each segment that a run covers, by id,
// those of the runs below an inner one too.
func EachSegment(ctx context.Context, store object.Store, cluster string, run *format.RunRow, fn func(*format.SegmentRow) error) error {
	return eachRow(ctx, store, cluster, run, fn, func(below *format.RunRow) error { return EachSegment(ctx, store, cluster, below, fn) })
}

// EachRow calls segment or below with each row that a run holds itself.
func EachRow(ctx context.Context, store object.Store, cluster string, run *format.RunRow, segment func(*format.SegmentRow) error, below func(*format.RunRow) error) error {
	return eachRow(ctx, store, cluster, run, segment, below)
}

// eachRow calls segment or below with each row that a run holds, reading the
// run's object a piece at a time.
func eachRow(ctx context.Context, store object.Store, cluster string, run *format.RunRow, segment func(*format.SegmentRow) error, below func(*format.RunRow) error) error {
	if run.Key == "" {
		return nil // nothing is left of what it covers
	}
	key := format.ObjectKey(cluster, run.Key)
	last := make([]byte, format.RunFooterLen)
	if err := readFull(ctx, store, key, run.Size-format.RunFooterLen, last); err != nil {
		return err
	}
	f, err := format.ParseRunFooter(last, run.Size)
	if err != nil {
		return fmt.Errorf("tiering: %s: %w", key, err)
	}
	next := func(p []byte) (rest []byte, err error) {
		if f.Inner {
			row, rest, err := format.DecodeRunRow(p)
			if err == nil {
				err = below(&row)
			}
			return rest, err
		}
		row, rest, err := format.DecodeSegmentRow(p)
		if err == nil {
			err = segment(&row)
		}
		return rest, err
	}
	at, end := int64(f.Pages)*format.PageLen, run.Size-format.RunFooterLen
	var crc, n uint32
	var buf []byte
	for at < end || len(buf) > 0 {
		if k := min(end-at, runRead-int64(len(buf))); k > 0 && len(buf) < runRead/2 {
			have := len(buf)
			buf = append(buf, make([]byte, k)...)
			if err := readFull(ctx, store, key, at, buf[have:]); err != nil {
				return err
			}
			crc = format.UpdateChecksum(crc, buf[have:])
			at += k
		}
		if buf, err = next(buf); err != nil {
			return fmt.Errorf("tiering: %s: row %d: %w", key, n, err)
		}
		n++
	}
	if n != f.SegmentCount || crc != f.SegmentsCRC {
		return fmt.Errorf("tiering: %s: expected %d rows, crc %08x, found %d, %08x: %w", key, f.SegmentCount, f.SegmentsCRC, n, crc, format.ErrCorrupt)
	}
	return nil
}

// readFull fills p from an object, or fails.
func readFull(ctx context.Context, store object.Store, key string, at int64, p []byte) error {
	n, err := store.GetRange(ctx, key, at, p)
	if err != nil {
		return err
	}
	if n < len(p) {
		return fmt.Errorf("tiering: %s: expected %d bytes at %d, found %d: %w", key, len(p), at, n, format.ErrCorrupt)
	}
	return nil
}

package tables

import (
	"cmp"
	"context"
	"slices"
	"time"

	"thermocline/tiering/iceberg"
)

const (
	// fileBytes is the size that files are merged towards.
	fileBytes = 128 << 20
	// mergeFiles is how many small files are worth a merge.
	mergeFiles = 8
)

// mergeable returns the longest run of files that is worth a merge. Each merge makes the largest of them
// grow by a good factor, which bounds how often a row is rewritten. Only neighbours are merged, so a
// partition's offsets rise from file to file.
func mergeable(files []iceberg.File, target int64) (from, to int) {
	for i := range files {
		var total, largest int64
		for j := i; j < len(files) && files[j].SchemaID == files[i].SchemaID && total+files[j].Size <= target; j++ {
			total += files[j].Size
			largest = max(largest, files[j].Size)

			many := j+1-i >= mergeFiles && 4*largest <= total
			nearlyFull := 2*total >= target && 3*largest <= 2*total
			if (many || nearlyFull) && j+1-i > to-from {
				from, to = i, j+1
			}
		}
	}
	return from, to
}

// merge commits one merge of the newest files, and tells whether there was one to make.
func (c *change) merge(ctx context.Context) (bool, error) {
	at, files, err := c.newestFiles(ctx)
	from, to := mergeable(files, c.fileBytes)
	if err != nil || from == to {
		return false, err
	}

	merged, err := c.rewrite(ctx, files[from:to], nil)
	if err != nil {
		return false, err
	}
	if err := c.setFiles(ctx, at, slices.Concat(files[:from], merged, files[to:]), files[from:to]); err != nil {
		return false, err
	}
	return true, c.commit(ctx, iceberg.Replace)
}

// budget ends a step of long work after about one full file or appendTime, so that appends and other tables get their turn.
type budget struct {
	*writer
	began time.Time
	bytes int64
}

func (w *writer) newBudget() *budget { return &budget{writer: w, began: w.now()} }

func (b *budget) spent() bool { return b.bytes >= b.fileBytes || b.now().Sub(b.began) >= appendTime }

// An edit goes through a table's files in their order, and replaces some.
type edit struct {
	// skip, unless nil, tells that a manifest need not be read.
	skip func(iceberg.Manifest) bool
	// replace returns what takes the place of a file, if that changes.
	replace func(iceberg.File) (with []iceberg.File, changed bool, err error)
	// stop is asked before each file.
	stop func() bool
	// relist writes each manifest again that is read, even if none of its files changes.
	relist bool
	// unchanged, unless nil, is told of each manifest that stays as it is after all its files were seen.
	unchanged func(iceberg.Manifest)
}

// apply writes the manifests of an edit, without a commit. It tells whether any has changed, and whether the edit has reached the end.
func (c *change) apply(ctx context.Context, e edit) (changed, finished bool, err error) {
	finished = true
	for at := 0; at < len(c.list) && finished; at++ {
		if e.skip != nil && e.skip(c.list[at]) {
			continue
		}
		if e.stop() {
			return changed, false, nil
		}
		files, err := c.files(ctx, c.prefix, c.list[at])
		if err != nil {
			return false, false, err
		}

		var kept, deleted []iceberg.File
		for i, f := range files {
			if i > 0 && e.stop() {
				kept = append(kept, files[i:]...)
				finished = false
				break
			}

			with, replaced, err := e.replace(f)
			switch {
			case err != nil:
				return false, false, err
			case replaced:
				kept = append(kept, with...)
				deleted = append(deleted, f)
			default:
				kept = append(kept, f)
			}
		}

		if len(deleted) > 0 || e.relist {
			before := len(c.list)
			if err := c.setFiles(ctx, at, kept, deleted); err != nil {
				return false, false, err
			}
			at += len(c.list) - before
			changed = true
		} else if finished && e.unchanged != nil {
			e.unchanged(c.list[at])
		}
	}
	return changed, finished, nil
}

// trim removes the rows below the partitions' log starts, and returns how many bytes it has rewritten for
// that. It stops after about one full file, and then leaves the table's start offsets as they are.
// noticed is when the log starts were first seen to have moved.
func (c *change) trim(ctx context.Context, start []int64, noticed time.Time) (rewritten int64, err error) {
	left := map[int32]bool{} // partitions that may have such rows in the files to come
	for p := range start {
		if start[p] > c.offsets.Start[p] {
			left[int32(p)] = true
		}
	}

	trimFile := func(f iceberg.File) ([]iceberg.File, bool, error) {
		var dead, live bool
		for p, r := range f.Offsets {
			dead = dead || r[0] < start[p]
			live = live || r[1] >= start[p]
			if r[1]+1 >= start[p] {
				delete(left, p)
			}
		}
		if !dead || !live {
			return nil, dead, nil
		}

		rewritten += f.Size
		with, err := c.rewrite(ctx, []iceberg.File{f}, func(r iceberg.RowKey) bool { return r.Offset >= start[r.Partition] })
		return with, true, err
	}

	changed, finished, err := c.apply(ctx, edit{replace: trimFile, stop: func() bool { return len(left) == 0 || rewritten >= c.fileBytes }})
	if err != nil {
		return 0, err
	}

	if finished || len(left) == 0 {
		c.offsets.Start = start
	}
	if !changed {
		return 0, c.commit(ctx, "")
	}
	if c.erasure.Held != 0 {
		c.erasure.Pending = cmp.Or(c.erasure.Pending, c.now().UnixMilli()) // The rows that it holds may just have gone.
	}
	return rewritten, c.commitRemoval(ctx, noticed.UnixMilli(), false)
}

// outdatedBytes are those of the files that version 0.2.0 has written.
func (c *change) outdatedBytes() (bytes int64) {
	for _, m := range c.list {
		bytes += m.DataBytes - m.CurrentBytes
	}
	return bytes
}

// repair commits one step of writing outdated files again, with the same rows.
func (c *change) repair(ctx context.Context) error {
	b := c.newBudget()
	repairFile := func(f iceberg.File) ([]iceberg.File, bool, error) {
		if !f.Outdated() {
			return nil, false, nil
		}
		b.bytes += f.Size
		with, err := c.rewrite(ctx, []iceberg.File{f}, nil)
		return with, true, err
	}

	_, _, err := c.apply(ctx, edit{
		skip:    func(m iceberg.Manifest) bool { return m.CurrentBytes == m.DataBytes },
		replace: repairFile,
		stop:    b.spent,
		relist:  true, // A list that version 0.2.0 has written lacks CurrentBytes, whatever its files are.
	})
	if err != nil {
		return err
	}
	return c.commit(ctx, iceberg.Replace)
}

package index

import (
	"context"
	"slices"
	"sort"

	"golang.org/x/sync/errgroup"

	"thermocline/tiering/format"
)

// The fence object only repeats what the pages of the runs say. So a reader that finds it lost derives
// the block that it needs, and need not wait for a leader to write the object anew.

// deriveFenceBlock returns block n of a manifest's fence object, or nil if the runs do not have its first fence.
func (cat *catalog) deriveFenceBlock(ctx context.Context, m *format.Manifest, n int) (*format.FenceBlock, error) {
	span := fenceSpan{from: fenceAt(m.Fence.Blocks[n])}
	if n+1 < len(m.Fence.Blocks) {
		span.to = new(fenceAt(m.Fence.Blocks[n+1]))
	}

	ofRuns, err := eachAtOnce(ctx, len(m.Runs), func(ctx context.Context, i int) ([]format.Fence, error) {
		return cat.fencesOfRun(ctx, &m.Runs[i], span)
	})
	if err != nil {
		return nil, err
	}

	block := &format.FenceBlock{Shard: m.Shard, Number: uint32(n), Fences: ofRuns}
	sort.Slice(block.Fences, func(i, j int) bool { return block.Fences[i].Less(&block.Fences[j]) })
	if len(block.Fences) == 0 || span.from.Less(&block.Fences[0]) {
		return nil, nil
	}
	return block, nil
}

// fenceSpan has the fences from one on, and before another unless that is nil.
type fenceSpan struct {
	from format.Fence
	to   *format.Fence
}

func fenceAt(key format.FenceKey) format.Fence {
	return format.Fence{Partition: key.Partition, FirstOffset: key.Offset}
}

func (s fenceSpan) endsBefore(f *format.Fence) bool { return s.to != nil && !f.Less(s.to) }

// fencesOfRun returns those of a run's fences that lie in a span. Its pages are in the order of their fences.
func (cat *catalog) fencesOfRun(ctx context.Context, row *format.RunRow, span fenceSpan) (found []format.Fence, err error) {
	if row.Key == "" { // Nothing of it is left, so it has no object.
		return nil, nil
	}

	run, err := row.Ref()
	if err != nil {
		return nil, err
	}

	ofPage := func(ctx context.Context, number int) ([]format.Fence, error) {
		page, err := cat.loadEitherPage(ctx, run.Name, uint32(number))
		if err != nil {
			return nil, err
		}
		return page.Fences(), nil
	}
	firstPageWith := func(wanted func(format.Fence) bool) int {
		return sort.Search(int(row.Pages), func(number int) bool {
			var fences []format.Fence
			if err == nil {
				fences, err = ofPage(ctx, number)
			}
			return slices.ContainsFunc(fences, wanted)
		})
	}

	first := firstPageWith(func(f format.Fence) bool { return !f.Less(&span.from) })
	end := int(row.Pages)
	if span.to != nil {
		end = min(end, firstPageWith(func(f format.Fence) bool { return span.endsBefore(&f) })+1)
	}
	if err != nil {
		return nil, err
	}

	found, err = eachAtOnce(ctx, end-first, func(ctx context.Context, i int) ([]format.Fence, error) { return ofPage(ctx, first+i) })
	return slices.DeleteFunc(found, func(f format.Fence) bool { return f.Less(&span.from) || span.endsBefore(&f) }), err
}

// eachAtOnce joins the results of n reads. Several run at a time, since a whole block must be derived within the time of one load.
func eachAtOnce(ctx context.Context, n int, read func(ctx context.Context, i int) ([]format.Fence, error)) ([]format.Fence, error) {
	const atOnce = 8

	parts := make([][]format.Fence, n)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(atOnce)
	for i := range n {
		g.Go(func() (err error) {
			parts[i], err = read(ctx, i)
			return err
		})
	}

	err := g.Wait()
	return slices.Concat(parts...), err
}

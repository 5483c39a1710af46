package index

import (
	"context"
	"errors"
	"fmt"
	"sort"

	"thermocline/tiering/object"
)

// A partition that has moved lies in stretches: one for each loan, and last its own shard's. All
// else in this package works within one of them, with that shard's manifest.

// stretchAt is the number of the stretch that holds an offset.
func (p *Partition) stretchAt(offset int64) int {
	return sort.Search(len(p.Loans), func(i int) bool { return p.Loans[i].End > offset })
}

// stretch returns one as a partition without loans.
func (p Partition) stretch(ctx context.Context, o *Options, i int) (_ Partition, err error) {
	loans := p.Loans
	if p.Loans = nil; i > 0 {
		p.LogStart = max(p.LogStart, loans[i-1].End)
	}
	if i == len(loans) {
		return p, nil
	}
	l := loans[i]
	p.Ref, p.TieredEnd, p.Manifest = l.Ref, min(p.TieredEnd, l.End), p.Lenders[l.Shard]
	if p.Manifest == nil && o.Lender != nil {
		if p.Manifest, err = o.Lender(ctx, l.Shard); err == nil && p.Lenders != nil {
			p.Lenders[l.Shard] = p.Manifest
		}
	}
	if err == nil && (p.Manifest == nil || p.Manifest.TieredIndex < l.TieredIndex) {
		err = errors.New("no manifest of it that has them is known yet")
	}
	if err != nil { // never as lost: look-ups and retention would pass over the records
		return p, fmt.Errorf("index: offsets below %d lie in objects of shard %d: %v: %w", l.End, l.Shard, err, object.ErrUnavailable)
	}
	return p, nil
}

// eachStretch calls fn with the stretches from the one that holds an offset on, while it wants more.
func (p Partition) eachStretch(ctx context.Context, o *Options, from int64, fn func(Partition) (more bool, err error)) error {
	for i := p.stretchAt(max(from, p.LogStart)); i <= len(p.Loans); i++ {
		s, err := p.stretch(ctx, o, i)
		if err != nil {
			return err
		}
		if more, err := fn(s); !more || err != nil {
			return err
		}
	}
	return nil
}

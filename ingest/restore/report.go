package restore

import (
	"cmp"
	"context"
	"encoding/base64"
	"slices"

	"golang.org/x/sync/errgroup"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// lookups are made at the same time.
const lookups = 32

// extentsSearched bounds the search for a timestamp in a partition whose records have none.
const extentsSearched = 16

// Returning is a partition as it will be.
type Returning struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// Offsets from Start on return, and the next record will get End.
	Start int64 `json:"start"`
	End   int64 `json:"end"`
	// NewestUnixMilli is the largest timestamp in the newest piece; -1: no record.
	NewestUnixMilli int64 `json:"newest_unix_milli"`
	// Missing is how many offsets the cluster is known to have had beyond End, the
	// first of them written at MissingUnixMilli. There may have been more.
	Missing          int64 `json:"missing,omitempty"`
	MissingUnixMilli int64 `json:"missing_since_unix_milli,omitempty"`
	// SkipsTo is the offset of the next record in the place of End, if the partition skips some.
	SkipsTo int64 `json:"skips_to,omitempty"`
	// TopicID tells the topic from a later one of its name. It is written as Kafka writes it.
	TopicID string `json:"topic_id,omitempty"`
}

// Partitions lists the partitions that return, by topic and number.
func (p *Plan) Partitions(ctx context.Context, store object.Store) ([]Returning, error) {
	r := index.NewReader(store, index.Options{Cluster: p.Cluster})
	defer r.Close()
	returns := map[partition.Key]bool{}
	ids := map[string]string{}
	for _, t := range p.Topics {
		ids[t.Name] = base64.RawURLEncoding.EncodeToString(t.ID[:])
		for n := range t.Shards {
			returns[partition.Key{Topic: t.ID, Partition: int32(n)}] = true
		}
	}
	lenders := map[uint32]*format.Manifest{}
	for _, s := range p.Shards {
		lenders[s.ID] = s.State.Manifest()
	}
	var list []Returning
	for _, s := range p.Shards {
		lost := map[partition.Key]partition.Lost{}
		for _, l := range s.Lost {
			lost[l.Key] = l
		}
		bounds := slices.DeleteFunc(s.State.Partitions(0, s.State.Status().Partitions, nil), func(b partition.Bounds) bool { return !returns[b.Key] })
		of := make([]Returning, len(bounds))
		g, gctx := errgroup.WithContext(ctx)
		g.SetLimit(lookups)
		for i, b := range bounds {
			l := lost[b.Key]
			of[i] = Returning{Topic: b.Topic, Partition: b.Key.Partition, Start: b.LogStart, End: b.LogEnd, NewestUnixMilli: -1, Missing: l.To - l.From, MissingUnixMilli: l.SinceUnixMilli, SkipsTo: p.resume[b.Key]}
			if b.LogStart == b.LogEnd {
				continue
			}
			v, _ := s.State.View(b.Key)
			at := index.Partition{Manifest: s.State.Manifest(), Ref: b.Ref, LogStart: b.LogStart, TieredEnd: b.TieredEnd, Cleaned: b.CleanedTo, Loans: v.Loans, Lenders: lenders}
			g.Go(func() (err error) {
				of[i].NewestUnixMilli, err = newestTimestamp(gctx, r, at)
				if unreadable(err) { // Gaps names it
					return nil
				}
				return err
			})
		}
		if err := g.Wait(); err != nil {
			return nil, err
		}
		list = append(list, of...)
	}
	list = append(list, p.unmade(list)...)
	for i := range list {
		list[i].TopicID = ids[list[i].Topic]
	}
	slices.SortFunc(list, func(a, b Returning) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return list, nil
}

// newestTimestamp returns the largest timestamp of the last extent that has one, or -1. The
// marker that ends a transaction has none, and is often alone in its extent.
func newestTimestamp(ctx context.Context, r *index.Reader, p index.Partition) (int64, error) {
	newest := int64(-1)
	from := p.TieredEnd - 1

	for range extentsSearched {
		first := from
		err := r.EachExtent(ctx, p, from, func(x *index.Extent) bool {
			newest = max(newest, x.MaxTimestamp)
			if !x.Lost {
				first = min(first, x.FirstOffset)
			}
			return true
		})
		if err != nil || newest >= 0 || first <= p.LogStart {
			return newest, err
		}
		from = first - 1
	}
	return newest, nil
}

// unmade are the partitions that are newer than their shards' snapshots, and have nothing
// in the store: all but those listed. They return empty.
func (p *Plan) unmade(listed []Returning) (empty []Returning) {
	type place struct {
		topic     string
		partition int32
	}
	has := map[place]bool{}
	for _, r := range listed {
		has[place{r.Topic, r.Partition}] = true
	}
	lost := map[partition.Key]partition.Lost{}
	for _, s := range p.Shards {
		for _, l := range s.Lost {
			lost[l.Key] = l
		}
	}
	for _, t := range p.Topics {
		for n := range int32(len(t.Shards)) {
			k := partition.Key{Topic: t.ID, Partition: n}
			if l := lost[k]; !has[place{t.Name, n}] {
				empty = append(empty, Returning{Topic: t.Name, Partition: n, NewestUnixMilli: -1, Missing: l.To, MissingUnixMilli: l.SinceUnixMilli, SkipsTo: p.resume[k]})
			}
		}
	}
	return empty
}

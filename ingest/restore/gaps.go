package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"thermocline/index"
	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// Gap is something that was in the bucket, and does not return. Records that were never uploaded
// are no gap: they are Shard.Lost.
type Gap struct {
	// Topic is empty if any topic may be concerned, and Partition is -1 if any of the topic's may be.
	Topic     string `json:"topic,omitempty"`
	Partition int32  `json:"partition"`
	// From is the first offset and To the one after the last. They are equal if the bucket does
	// not tell how many follow From.
	From   int64  `json:"from"`
	To     int64  `json:"to"`
	Reason string `json:"reason"`
	// Shard is set for a gap without a topic that concerns only one shard's partitions.
	Shard uint32 `json:"shard,omitempty"`
}

// anyPartition is the Partition of a gap that may concern all of them.
const anyPartition = -1

// String describes the gap in one line.
func (g Gap) String() string {
	switch {
	case g.Topic == "":
		return g.Reason
	case g.Partition < 0:
		return fmt.Sprintf("%s: %s", g.Topic, g.Reason)
	case g.To == g.From:
		return fmt.Sprintf("%s/%d any offsets from %d on: %s", g.Topic, g.Partition, g.From, g.Reason)
	}
	return fmt.Sprintf("%s/%d offsets %d to %d: %s", g.Topic, g.Partition, g.From, g.To-1, g.Reason)
}

// extent is how far a partition is known to have come.
type extent struct {
	topic string
	end   int64
}

// findStranded looks for segments beyond the last one that a shard returns with. Each segment begins
// where the one before it ends, so such a one proves that the bucket has lost one.
func (p *moment) findStranded(ctx context.Context, o *Options, s *Shard, later []partition.Uploaded, upTo uint64) error {
	s.uploaded = map[partition.Key]extent{}
	s.stamps = map[metadata.TopicID]int64{}
	term := s.State.Status().Term
	for _, u := range later {
		for _, w := range u.Partitions {
			s.stamps[w.Key.Topic] = max(s.stamps[w.Key.Topic], w.MaxTimestamp)
		}
	}

	named, _ := p.Cut.Snapshot(s.ID)
	if s.predates(named.Object) {
		s.broken = fmt.Sprintf("no snapshot of shard %d since its last restore or recovery can be read: it returns as it was before that", s.ID)
	}
	if s.Stored >= upTo {
		return nil
	}

	stranded := s.segments.where(func(n format.Name) bool {
		sameLife := n.Number>>lifeBits == s.Stored>>lifeBits
		leftOut := s.endsAtRecovery && recoveredSince(o, s, n)
		return n.Number > s.Stored && !ofRestore(n) && !shard.LaterIncarnation(term, n.Term) && !leftOut && (p.latest(o) || sameLife)
	})
	if len(stranded) == 0 {
		uploaded, err := p.uploadedLater(ctx, o, s)
		if err == nil && !uploaded && p.Copy != nil && !s.endsAtRecovery {
			uploaded, err = s.copiedLater(ctx, o.Store, p.Copy)
		}
		if err != nil || !uploaded {
			return err
		}
	}

	s.broken = cmp.Or(s.broken, fmt.Sprintf("the segment of shard %d that begins at Raft index %d is missing or damaged", s.ID, s.Stored+1))

	// The segments beyond the gap tell how far each partition had come.
	stranded = slices.DeleteFunc(stranded, func(x segment) bool { return x.first > upTo })
	var mu sync.Mutex
	return eachSegment(ctx, o.Store, stranded, func(_ *segment, u *partition.Uploaded) {
		mu.Lock()
		defer mu.Unlock()
		for _, w := range u.Partitions {
			s.uploaded[w.Key] = extent{topic: w.Topic, end: max(s.uploaded[w.Key].end, w.LastOffset+1)}
		}
	})
}

// predates tells that all which a shard returns with is from before the restore or recovery that has led to a snapshot.
func (s *Shard) predates(snapshot format.Name) bool {
	return snapshot.Number>>lifeBits > s.Stored>>lifeBits
}

// recoveredSince tells an object of an incarnation that began after a past moment: it proves no
// upload of the moment's records, which the recovery may have lost.
func recoveredSince(o *Options, s *Shard, n format.Name) bool {
	return !o.To.IsZero() && s.ago == 0 && shard.LaterIncarnation(n.Term, s.State.Status().Term)
}

// uploadedLater tells whether the newest checkpoint's snapshot knows of a segment that follows those
// which a shard returns with.
func (p *moment) uploadedLater(ctx context.Context, o *Options, s *Shard) (bool, error) {
	if p.Copy != nil && p.Copy.Checkpoint < p.newest.Number { // the copier was away, and never had them
		return false, nil
	}

	named, _ := p.newest.Snapshot(s.ID)
	if n := named.Object.Number; n <= s.State.Status().Index || n>>lifeBits != s.Stored>>lifeBits || recoveredSince(o, s, named.Object) {
		return false, nil
	}

	m, err := archive.LoadManifest(ctx, o.Store, p.Cluster, named.Object)
	if damaged(err) {
		return false, nil
	}
	return err == nil && m.TieredIndex > s.Stored, err
}

// copiedLater tells whether a copy has had a segment that follows those which the shard returns with, and has lost it.
func (s *Shard) copiedLater(ctx context.Context, store object.Store, point *CopyPoint) (bool, error) {
	reach := point.Shards[s.ID].Index
	if reach <= max(s.Stored, partition.BootstrapIndex) {
		return false, nil
	}

	// The upload of a former leader may reach that far, and not continue the present leader's.
	last := s.segments.where(func(format.Name) bool { return true })
	last = last[max(len(last)-opens, 0):]
	err := openAll(ctx, store, last)
	return !slices.ContainsFunc(last, func(x segment) bool { return x.data > 0 && x.info.LastIndex >= reach }), err
}

// knownEnds is how far the bucket has had each partition, in any shard.
//
// For a past moment that lacks nothing, a partition does not count where it has moved in after the snapshot. The shard
// that it came from ends with its own snapshot, and the records between the two are only later than the moment.
func (p *moment) knownEnds(o *Options) map[partition.Key]extent {
	isWholePast := !o.To.IsZero() && !slices.ContainsFunc(p.Shards, func(s *Shard) bool { return s.broken != "" || s.ago > 0 })

	// What a snapshot knows of was written before the moment. A later stay proves that it was uploaded.
	lacksRecords := map[partition.Key]bool{}
	for _, s := range p.Shards {
		for _, l := range s.Lost {
			lacksRecords[l.Key] = true
		}
	}

	known := map[partition.Key]extent{}
	for _, s := range p.Shards {
		last := map[partition.Key]partition.Held{} // an earlier stay may have what was written after the moment
		for _, h := range partition.StoredOf(s.State).Held() {
			last[h.Key] = h
		}
		for k, h := range last {
			if !h.Late || !isWholePast || lacksRecords[k] {
				known[k] = extent{topic: h.Topic, end: max(known[k].end, h.LogEnd)}
			}
		}
		for k, x := range s.uploaded {
			known[k] = extent{topic: x.topic, end: max(known[k].end, x.end)}
		}
	}
	return known
}

// checkEnds holds the end of each partition that returns against what any snapshot or segment knows of it.
func (p *moment) checkEnds(o *Options, known map[partition.Key]extent) {
	shards := map[metadata.ShardID]*Shard{}
	lost := map[partition.Key]partition.Lost{}
	anyBroken := ""
	for _, s := range p.Shards {
		shards[metadata.ShardID(s.ID)] = s
		anyBroken = cmp.Or(anyBroken, s.broken)
		for _, l := range s.Lost {
			if l.To > lost[l.Key].To {
				lost[l.Key] = l
			}
		}

		s.Lost = nil
		if s.broken != "" {
			p.Gaps = append(p.Gaps, Gap{Partition: anyPartition, Reason: s.broken, Shard: s.ID})
		}
	}

	for _, t := range p.Topics {
		for n, id := range t.Shards {
			k := partition.Key{Topic: t.ID, Partition: int32(n)}
			s := cmp.Or(shards[id], p.Shards[0])
			v, served := s.State.View(k)
			l, ok := lost[k]
			if !ok {
				l = partition.Lost{Key: k, Topic: t.Name, SinceUnixMilli: s.lastEntry, WrittenUnixMilli: s.lastEntry}
			}

			l.From = v.LogEnd
			l.To = max(l.To, known[k].end, v.LogEnd)
			if l.To > l.From {
				s.Lost = append(s.Lost, l)
			}

			// A partition that an older snapshot lacks may have moved in since, from a shard that has lost its records.
			broken := s.broken
			if !served && s.ago > 0 {
				broken = cmp.Or(broken, anyBroken)
			}

			// A past moment ends where its snapshot does; only the latest has an end that nobody knows.
			open := o.To.IsZero() || s.ago > 0
			if known[k].end > v.LogEnd || broken != "" && (open || l.To > l.From) {
				reason := cmp.Or(broken, "they follow records that the bucket has lost")
				p.Gaps = append(p.Gaps, Gap{Topic: t.Name, Partition: k.Partition, From: l.From, To: l.To, Reason: reason})
			}

			if was, ok := s.starts[k]; ok && was < v.LogStart && !o.To.IsZero() {
				const reason = "they were deleted, and without the checkpoint's snapshot nothing tells whether before that time"
				p.Gaps = append(p.Gaps, Gap{Topic: t.Name, Partition: k.Partition, From: was, To: v.LogStart, Reason: reason})
			}

			delete(known, k)
		}
	}

	for k, x := range known { // made after the checkpoint, and only in segments beyond a gap
		if p.latest(o) && !p.had[k.Topic] && !slices.ContainsFunc(p.deleted, func(t *metadata.Topic) bool { return t.ID == k.Topic }) {
			p.Gaps = append(p.Gaps, Gap{Topic: x.topic, Partition: k.Partition, To: x.end, Reason: "they follow a segment that is missing or damaged"})
		}
	}

	p.sortGaps()
}

func (p *Plan) sortGaps() {
	slices.SortStableFunc(p.Gaps, func(a, b Gap) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.From, b.From))
	})
}

// checkObjects finds the gaps within partitions: it holds all that the shards refer to against the
// bucket. It reads directories, and records only beside a gap.
func (p *Plan) checkObjects(ctx context.Context, o *Options) error {
	c := checker{
		missing: map[string]bool{},
		damaged: map[uint32]bool{},
		states:  map[uint32]*partition.Set{},
		lenders: map[uint32]*format.Manifest{},
	}
	err := p.eachShard(ctx, func(ctx context.Context, s *Shard) error {
		keys, runLost, err := tiering.Missing(ctx, o.Store, p.Cluster, s.State.Manifest(), s.segments.sizes)

		c.mu.Lock()
		defer c.mu.Unlock()
		for _, key := range keys {
			c.missing[key] = true
		}
		s.missing = keys
		c.damaged[s.ID] = runLost || len(keys) > 0
		c.states[s.ID] = s.State
		c.lenders[s.ID] = s.State.Manifest()
		return err
	})
	if err != nil {
		return err
	}

	c.reader = index.NewReader(o.Store, index.Options{Cluster: p.Cluster})
	defer c.reader.Close()

	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(lookups)
	for _, t := range p.Topics {
		for n, id := range t.Shards {
			if set := c.states[uint32(id)]; set != nil {
				if v, ok := set.View(partition.Key{Topic: t.ID, Partition: int32(n)}); ok {
					g.Go(func() error { return c.partition(ctx, &v) })
				}
			}
		}
	}

	err = g.Wait()
	p.Gaps = append(p.Gaps, c.gaps...)
	p.sortGaps()
	return err
}

// checker finds the offsets that missing objects had.
type checker struct {
	reader  *index.Reader
	states  map[uint32]*partition.Set
	lenders map[uint32]*format.Manifest
	missing map[string]bool // keys of objects
	damaged map[uint32]bool // shards that lack any

	mu   sync.Mutex
	gaps []Gap
}

// partition checks each stretch of a partition's log: those that it borrows, and its own shard's.
func (c *checker) partition(ctx context.Context, v *partition.View) error {
	var gaps []Gap
	add := func(from, to int64, reason string) {
		if n := len(gaps); n > 0 && from < to && gaps[n-1].To >= from {
			gaps[n-1].To = max(gaps[n-1].To, to)
		} else if from < to {
			gaps = append(gaps, Gap{Topic: v.Topic, Partition: v.Key.Partition, From: from, To: to, Reason: reason})
		}
	}

	from := v.LogStart
	own := format.Loan{Shard: v.Manifest.Shard, Ref: v.Ref, End: v.TieredEnd}
	for _, l := range append(slices.Clip(v.Loans), own) {
		if l.End <= from {
			continue
		}

		var has partition.Bounds
		if set := c.states[l.Shard]; set != nil {
			has = set.Bounds([]format.PartitionRef{l.Ref}, nil)[0]
		}
		to := max(from, min(l.End, has.TieredEnd))
		if c.damaged[l.Shard] && from < to {
			stretch := index.Partition{Manifest: c.lenders[l.Shard], Ref: l.Ref, LogStart: from, TieredEnd: to}
			if err := c.stretch(ctx, stretch, add); err != nil {
				return err
			}
		}

		add(to, l.End, fmt.Sprintf("shard %d lent them, and no longer has them", l.Shard))
		from = l.End
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	c.gaps = append(c.gaps, gaps...)
	return nil
}

// stretch walks the extents that one shard has of a partition, and calls add with what cannot be read.
func (c *checker) stretch(ctx context.Context, p index.Partition, add func(from, to int64, reason string)) error {
	var last *index.Extent // the last one that is there
	var failed error
	from := p.LogStart
	reason := ""

	closeGap := func(to int64) {
		if last != nil { // the directory does not tell where an extent ends
			err := c.reader.EachBatch(ctx, last, func(b batch.Batch) bool {
				from = max(from, b.LastOffset()+1)
				return true
			})
			failed = cmp.Or(failed, err)
		}
		add(from, to, reason)
		reason = ""
	}

	p.Unlisted, p.Patience = true, checkPatience
	const directoryLost = "an object that has or lists them is missing or damaged"
	err := c.reader.EachExtent(ctx, p, p.LogStart, func(x *index.Extent) bool {
		switch {
		case x.Withheld != nil:
			failed = x.Withheld
		case x.Lost:
			reason = cmp.Or(reason, directoryLost)
		case c.missing[x.Key()]:
			if reason == "" {
				last = nil
				from = max(x.FirstOffset, p.LogStart)
				reason = x.Key() + " is missing or damaged"
			}
		default:
			if reason != "" {
				closeGap(x.FirstOffset)
			}
			last = x
			from = max(x.FirstOffset, p.LogStart)
		}
		return failed == nil
	})

	if unreadable(err) { // The walk has ended here, so the gap may be shorter.
		reason = cmp.Or(reason, directoryLost) + ". Its end is not known, so the later ones may be there"
		err = nil
	}
	if reason != "" {
		closeGap(p.TieredEnd)
	}
	return cmp.Or(err, failed)
}

// checkPatience lets the check wait for a directory as long as the index loads it.
const checkPatience = time.Hour

// unreadable tells that a look-up has met an object that is missing or damaged.
func unreadable(err error) bool {
	return damaged(err) || errors.Is(err, object.ErrRange)
}

package restore

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

const (
	// SkipAuto, as the number of offsets to skip, stands for what OffsetsToSkip returns.
	SkipAuto = -1
	// SkipMax bounds that number. It is a million records a second for 11 days, in 28 kB for each partition.
	SkipMax = 1_000_000_000_000

	// skipLeast allows for a former site that takes writes for a quarter of an hour, until it hears of its successor.
	skipLeast     = 1_000_000_000
	skipPerSecond = 1_000_000
)

// OffsetsToSkip is more offsets than a partition can have given out since a time. Readers such as Spark walk
// through offsets in steps, so it is no larger than that.
//
// It grows with each second, so that two promotions from one state give out different offsets. If the second
// comes a minute after the first, it skips 60 million more, and the first site cannot have written as many.
func OffsetsToSkip(since time.Time) int64 {
	seconds := int64(max(time.Since(since), 0) / time.Second)
	count := skipLeast + seconds*skipPerSecond

	if count > SkipMax { // It must not be the same from then on.
		return SkipMax/2 + count%(SkipMax/2)
	}
	return count
}

// SkipOffsets has each partition of a plan go on count offsets beyond the last one that the bucket knows of,
// so that no offset means two records. Topics that are being mirrored keep their source's offsets. It
// returns the count, and Carry carries it out.
func (p *Plan) SkipOffsets(ctx context.Context, o Options, count int64) (int64, error) {
	ends, err := endsToSkipFrom(ctx, p, &o)
	if err != nil {
		return 0, err
	}

	if count == SkipAuto {
		if count, err = automaticSkip(ctx, p, &o, ends); err != nil {
			return 0, err
		}
	}

	p.resume = map[partition.Key]int64{}
	for k, end := range ends {
		p.resume[k] = end + count
	}
	return count, nil
}

// endsToSkipFrom returns the highest end that the bucket knows of, for each partition that skips.
func endsToSkipFrom(ctx context.Context, p *Plan, o *Options) (map[partition.Key]int64, error) {
	known := usedOffsets{ends: highestEnds(p)}
	if !o.To.IsZero() { // the cluster went on after that time, and may have skipped offsets too
		if err := known.addEndsIn(ctx, o.Store); err != nil {
			return nil, err
		}
	}

	ends := map[partition.Key]int64{}
	for _, t := range p.Topics {
		for n := range int32(len(t.Shards)) {
			if k := (partition.Key{Topic: t.ID, Partition: n}); !t.HasSlots() && !t.Mirrored() {
				ends[k] = known.ends[k]
			}
		}
	}
	return ends, nil
}

// automaticSkip goes beyond the offsets that any site is known to have used, and leaves room for those it has used since.
func automaticSkip(ctx context.Context, p *Plan, o *Options, ends map[partition.Key]int64) (int64, error) {
	used := o.used
	if err := used.addHandoversIn(ctx, o.Store, p.Cluster); err != nil {
		return 0, err
	}

	if p.Replaced == nil {
		// The cluster's own promotions have left handovers too. Its offsets have gone on from those.
		if used.beyond <= beyondAll(p) {
			used.beyond = 0
		}
		return used.aheadOf(ends) + OffsetsToSkip(lostSince(p)), nil
	}

	// The cluster may have run on for long after it was replaced. Its successor has written since then.
	room := OffsetsToSkip(lostSince(p))
	if !used.since.IsZero() {
		room = max(room, OffsetsToSkip(used.since))
	}

	count := used.aheadOf(ends) + room
	if !used.incomplete {
		return count, nil
	}

	// Release 0.3.0 went by the age of its copy, and rounded up. No copy is older than the cluster.
	cluster, err := metadata.CutCluster(cutRows(p.newest))
	seconds := int64(max(time.Since(cluster.Created), 0) / time.Second)
	return count + min(2*skipLeast+seconds*skipPerSecond, SkipMax), err
}

// lostSince is Plan.CompleteUntil, unless the store's or the copier's clock shows that the cluster's was ahead.
// The skip would not grow before that time has come, so two promotions would give out the same offsets.
func lostSince(p *Plan) time.Time {
	since := p.CompleteUntil.UnixMilli()
	if stored := p.history.Cuts[0].StoredUnixMilli; stored > 0 {
		since = min(since, stored)
	}
	if p.Copy != nil {
		since = min(since, p.Copy.AsOf.UnixMilli())
	}
	return time.UnixMilli(since)
}

// KnowSequenceGaps tells whether brokers find a duplicate from a producer that may jump ahead
// (partition.Stored.AllowSequenceGaps). Those before 0.4.0 would write it twice.
func KnowSequenceGaps(brokers []*metadata.Broker) bool {
	older := []string{"", "0.1.0", "0.2.0", "0.3.0"}
	return !slices.ContainsFunc(brokers, func(b *metadata.Broker) bool { return slices.Contains(older, b.Version) })
}

// highestEnds are the ends that partitions are known to have had, whether their records return or not.
func highestEnds(p *Plan) map[partition.Key]int64 {
	ends := map[partition.Key]int64{}
	for _, s := range p.Shards {
		for _, h := range partition.StoredOf(s.State).Held() {
			ends[h.Key] = max(ends[h.Key], h.LogEnd)
		}
		for _, l := range s.Lost {
			ends[l.Key] = max(ends[l.Key], l.To)
		}
		for k, beyond := range s.uploaded {
			ends[k] = max(ends[k], beyond.end)
		}
	}
	return ends
}

// gapSegment is a segment whose batches only cover the offsets that a shard's partitions skip.
type gapSegment struct {
	key  string
	body []byte
}

// addGaps makes the segment of each shard, and has its state refer to it.
func addGaps(p *Plan) (segments []gapSegment, _ error) {
	if p.resume == nil {
		return nil, nil
	}

	topics := slices.Clone(p.Topics)
	slices.SortFunc(topics, func(a, b *metadata.Topic) int { return cmp.Compare(a.Name, b.Name) })

	for _, s := range p.Shards {
		views, err := skipping(p, s, topics)
		if err != nil {
			return nil, fmt.Errorf("shard %d: %w", s.ID, err)
		}
		if len(views) == 0 {
			continue
		}

		segment, err := addGapsTo(p, s, views)
		if err != nil {
			return nil, fmt.Errorf("shard %d: %w", s.ID, err)
		}
		segments = append(segments, segment)
	}

	p.resume = nil
	return segments, nil
}

// skipping lists a shard's partitions that skip offsets. It creates those that are newer than its snapshot.
func skipping(p *Plan, s *Shard, topics []*metadata.Topic) (views []partition.View, _ error) {
	for _, t := range topics {
		for n, id := range t.Shards {
			k := partition.Key{Topic: t.ID, Partition: int32(n)}
			if uint32(id) != s.ID || p.resume[k] == 0 {
				continue
			}

			err := partition.StoredOf(s.State).Create(&partition.CreatePartition{Key: k, Name: t.Name, EpochBase: t.EpochBase(k.Partition), Config: t.Config})
			if err != nil {
				return nil, err
			}
			v, ok := s.State.View(k)
			if !ok {
				return nil, fmt.Errorf("%s/%d cannot skip offsets, since no shard serves it", t.Name, n)
			}
			views = append(views, v)
		}
	}
	return views, nil
}

func addGapsTo(p *Plan, s *Shard, views []partition.View) (gapSegment, error) {
	var body bytes.Buffer
	w, err := format.NewWriter(&body, format.SegmentInfo{Cluster: p.Cluster, Shard: s.ID, Term: s.at.Term, FirstIndex: s.at.Index, LastIndex: s.at.Index})
	if err != nil {
		return gapSegment{}, err
	}

	for _, v := range views {
		if err := w.BeginPartition(v.Ref, v.Key, v.Topic); err != nil {
			return gapSegment{}, err
		}

		skip := partition.Skip{Key: v.Key, From: v.LogEnd, To: p.resume[v.Key], LeaderEpoch: v.Epoch, NowUnixMilli: time.Now().UnixMilli()}
		for _, b := range skip.Batches() {
			if err := w.Add(b); err != nil {
				return gapSegment{}, err
			}
		}
	}
	if _, err := w.Finish(); err != nil {
		return gapSegment{}, err
	}

	var random [8]byte
	_, _ = rand.Read(random[:]) // never fails
	name := format.Name{Kind: format.KindSegment, Shard: s.ID, Term: s.at.Term, Number: s.at.Index, Random: binary.LittleEndian.Uint64(random[:])}

	uploaded, err := describeSegment(name.Key(), body.Bytes())
	if err != nil {
		return gapSegment{}, err
	}
	return gapSegment{format.ObjectKey(p.Cluster, name.Key()), body.Bytes()}, partition.StoredOf(s.State).AddGaps(uploaded)
}

// describeSegment reads the directory of a segment in memory.
func describeSegment(key string, body []byte) (*partition.Uploaded, error) {
	_, data, err := format.SegmentEnd(body[len(body)-format.FooterFixedLen:])
	if err != nil {
		return nil, err
	}
	row, parts, err := format.ReadRowless(key, body[format.SegmentHeaderLen+data:], int64(len(body)))
	if err != nil {
		return nil, err
	}

	u := &partition.Uploaded{Row: row}
	for _, x := range parts {
		x.Producers = nil // the marker's will never come back
		u.Partitions = append(u.Partitions, partition.Written{PartitionIndex: x})
	}
	return u, nil
}

func (g gapSegment) upload(ctx context.Context, store object.Store) error {
	return tiering.Upload(ctx, store, g.key, bytes.NewReader(g.body), object.CRC32C(g.body))
}

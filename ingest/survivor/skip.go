package survivor

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
)

// SkipOffsets has the partitions of the shards without a proof go on count offsets beyond the last one
// that is known, so that no offset means two records. count may be restore.SkipAuto. It returns the
// count, and Carry carries it out.
func (p *Plan) SkipOffsets(count int64) int64 {
	if count == restore.SkipAuto {
		since := time.Now()
		for _, s := range p.Shards {
			last := time.UnixMilli(partition.StoredOf(s.State).LastEntryUnixMilli())
			if s.Doubt != "" && last.UnixMilli() > 0 && last.Before(since) {
				since = last
			}
		}
		count = restore.OffsetsToSkip(since)
	}

	p.skip = count
	return count
}

// planGaps gives each shard the batches that cover the offsets which its partitions skip.
func (p *Plan) planGaps() error {
	if p.skip == 0 {
		return nil
	}

	var moving []string
	for _, s := range p.Shards {
		if s.Doubt == "" {
			continue
		}

		known := s.highestEnds()
		for _, t := range p.o.View.Topics() {
			for n, id := range t.Shards {
				if id != s.Row.ID || t.HasSlots() || t.Mirrored() {
					continue
				}

				k := partition.Key{Topic: t.ID, Partition: int32(n)}
				if err := p.createIfNew(s, t, k); err != nil {
					return fmt.Errorf("shard %d: %w", id, err)
				}

				v, served := s.State.View(k)
				if !served || v.Frozen {
					moving = append(moving, fmt.Sprintf("%s/%d", t.Name, n))
					continue
				}

				skip := partition.Skip{Key: k, From: v.LogEnd, To: max(known[k], v.LogEnd) + p.skip, NowUnixMilli: time.Now().UnixMilli()}
				s.gaps = append(s.gaps, skip.Commands()...)
			}
		}
	}

	if len(moving) > 0 {
		p.o.Say("these partitions were moving, and skip no offsets: %s", strings.Join(moving, ", "))
	}
	return nil
}

// highestEnds are the ends that the store knows of, also where it lacks the records.
func (s *Shard) highestEnds() map[partition.Key]int64 {
	ends := map[partition.Key]int64{}
	if s.stored == nil {
		return ends
	}

	for _, h := range partition.StoredOf(s.stored.State).Held() {
		ends[h.Key] = max(ends[h.Key], h.LogEnd)
	}
	for _, l := range s.stored.Lost {
		ends[l.Key] = max(ends[l.Key], l.To)
	}
	return ends
}

// createIfNew creates a partition that is newer than the shard's state. One that a move may bring is left to that.
func (p *Plan) createIfNew(s *Shard, t *metadata.Topic, k partition.Key) error {
	knowsTopic := func(other *Shard) bool {
		return slices.ContainsFunc(other.State.Topics(), func(known partition.Topic) bool { return known.ID == t.ID })
	}
	hasMoved := func(other *Shard) bool { return partition.MovesOf(other.State).Any() && knowsTopic(other) }

	if _, served := s.State.View(k); served || slices.ContainsFunc(p.Shards, hasMoved) {
		return nil
	}
	return partition.StoredOf(s.State).Create(&partition.CreatePartition{Key: k, Name: t.Name, EpochBase: t.EpochBase(k.Partition), Config: t.Config})
}

package observe

import (
	"time"

	"thermocline/cmd/console/survey"
	"thermocline/metadata"
)

// Restorable is what the cluster could be restored from if all brokers were lost.
type Restorable struct {
	// Cut is the number of the newest cut in the store, 0 without any; it was written at
	// Written, and the oldest that is kept at Oldest.
	Cut     uint64     `json:"cut"`
	Written *time.Time `json:"written,omitempty"`
	Oldest  *time.Time `json:"oldest,omitempty"`
	// TakenBy: another cluster was restored out of the store and goes on there.
	TakenBy string `json:"taken_by,omitempty"`
	// Copy is the store of store.copy.url.
	Copy *survey.Copy `json:"copy,omitempty"`
	// Handover is set while a second site takes the place of this one.
	Handover *survey.Handover `json:"handover,omitempty"`
}

// ShardRestorable is what the store lacks of a shard that is led here.
type ShardRestorable struct {
	// StateAge is since when its snapshot in the newest cut lacks something: topics,
	// committed offsets, producers. 0: it lacks nothing.
	StateAge float64 `json:"state_age_seconds"`
	// Records of PendingBytes are not in the store, the oldest for PendingAge.
	PendingBytes int64   `json:"pending_bytes"`
	PendingAge   float64 `json:"pending_age_seconds"`
}

func restorable(c *metadata.Cuts) Restorable {
	r := Restorable{Cut: c.Newest, TakenBy: c.TakenBy}
	if c.Newest > 0 {
		r.Written, r.Oldest = &c.Written, &c.Oldest
	}
	return r
}

// storeCopy is nil without store.copy.url.
func (b *Broker) storeCopy() *survey.Copy {
	seen := b.Store.Copy.Sighting()
	if seen == nil {
		return nil
	}

	c := &survey.Copy{URL: seen.URL, Age: seen.Age.Seconds(), Failure: seen.Failure, Unswept: seen.Point.Unswept().Seconds()}
	if seen.Point != nil {
		c.Checkpoint = seen.Point.Checkpoint
	}
	return c
}

// handover is nil while the cluster takes writes.
func (b *Broker) handover() *survey.Handover {
	if unreadable := b.Store.Fence.Unreadable(); unreadable != nil {
		return &survey.Handover{Unreadable: unreadable.What, Remedy: unreadable.Remedy}
	}

	h := b.Store.Fence.Handover()
	if !h.Closes() && b.Store.Fence != nil && b.Store.Fence.Stored().Closes() {
		return &survey.Handover{Store: h.Store, Since: h.At.UnixMilli(), Cancelled: true}
	}
	if !h.Closes() {
		return nil
	}
	return &survey.Handover{Store: h.Store, Since: h.At.UnixMilli(), Promoted: h.Final()}
}

// lacking tells what the store lacks of a shard; nil if it is not led here.
func (b *Broker) lacking(id metadata.ShardID) *ShardRestorable {
	sealer, ok := b.Store.Sealing.Sealer(id)
	if !ok {
		return nil
	}
	s := sealer.Stats()
	return &ShardRestorable{StateAge: b.Store.Archiver.Age(id).Seconds(), PendingBytes: s.PendingBytes, PendingAge: s.PendingAge.Seconds()}
}

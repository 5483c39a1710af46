package survey

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

const (
	// probeEvery is the least time between two probes of the store.
	probeEvery = 5 * time.Second

	// mirrorRemedy heals a store that lacks objects which another has.
	mirrorRemedy = "copy the objects that it lacks from the other store or from a backup, without overwriting or deleting any " +
		"(`mc mirror OTHER THIS`), then run `thermocline scrub --dry-run`. Keep the other store until that finds nothing missing."
)

// probe is what a broker finds in its store. Counters say nothing of a store that hangs or has
// nothing to do. URLs do not say whether two stores are one, but the newest checkpoint does: it is
// written to one store only.
type probe struct {
	// Failure is why the store has not responded, or has refused a write.
	Failure string `json:"failure,omitempty"`
	// Has or Lacks is the number of the newest checkpoint; both are 0 if nothing is known.
	Has   uint64 `json:"has,omitempty"`
	Lacks uint64 `json:"lacks,omitempty"`
}

func (s *Station) probeStore() probe {
	// A write would wait for the end of the pause, which waits for this broker's response.
	if marker.FollowerOf(s.o.Store).Pausing() {
		return probe{}
	}

	ctx, cancel := context.WithTimeout(s.ctx, lookUpFor)
	defer cancel()

	refused := make(chan error, 1)
	go func() { refused <- s.probeWrite(ctx) }()

	newest := s.o.View.Cuts().Newest
	if s.o.OwnStore {
		newest = 0
	}
	found := probeFor(ctx, s.o.Store, s.o.View.Cluster().Info.ID, newest)

	if err := <-refused; err != nil && found.Failure == "" {
		found.Failure = err.Error()
	}
	return found
}

// probeWrite finds a store that serves reads alone. Stores charge for writes, so a broker that has just made one makes none.
func (s *Station) probeWrite(ctx context.Context) error {
	if s.o.TryWrite == nil || s.pulse.wroteLately() || s.o.View.Cuts().TakenBy != "" {
		return nil
	}

	err := s.o.TryWrite(ctx)
	if errors.Is(err, object.ErrFull) { // that has a finding of its own
		return nil
	}
	return err
}

func probeFor(ctx context.Context, store object.Store, cluster string, newest uint64) probe {
	key := format.CutKey(cluster, newest)
	if newest == 0 {
		key = format.MarkerKey
	}

	_, err := store.Head(ctx, key)
	switch {
	case err == nil:
		return probe{Has: newest}
	case !object.Expected(err):
		return probe{Failure: err.Error()}
	case newest == 0 || !errors.Is(err, object.ErrNotFound):
		return probe{}
	}

	// It may have expired after a newer one was written, of which this broker has yet to hear.
	newer := false
	err = store.List(ctx, format.CutPrefix(cluster), key, func(object.Info) bool {
		newer = true
		return false
	})
	if err != nil || newer {
		return probe{}
	}
	return probe{Lacks: newest}
}

// judgeCheckpoint names the brokers whose store lacks the newest checkpoint, and the snapshots that it lacks.
func (c *Cluster) judgeCheckpoint() {
	if len(c.lostSnapshots) > 0 {
		c.find(Warning, "store", fmt.Sprintf("the store lacks the newest checkpoint's snapshot of %s: a restore would go further back", named("shard", c.lostSnapshots)),
			"It is uploaded again by itself, and a scrub looks for other missing objects. Find out what deletes objects, or whether the store was replaced by an older copy.")
	}

	var newest uint64
	for _, b := range c.Brokers {
		newest = max(newest, b.probe.Lacks)
	}
	if newest == 0 {
		return
	}

	lacking := c.storesOf(func(p probe) bool { return p.Lacks > 0 })
	having := c.storesOf(func(p probe) bool { return p.Has == newest })
	if having == "" {
		c.find(Warning, "store", fmt.Sprintf("checkpoint %d is missing from the store of %s, which may be an older copy", newest, lacking),
			"First see that the store's disk is mounted. If the store was replaced, "+mirrorRemedy)
		return
	}
	c.find(Critical, "store", fmt.Sprintf("the brokers use different stores: checkpoint %d is in that of %s, and not in that of %s", newest, having, lacking),
		"Make `store.url` lead to the same store on all brokers, and restart those that you change, one after the other. Then "+mirrorRemedy)
}

// storesOf names the brokers whose probes match, with their URLs.
func (c *Cluster) storesOf(match func(probe) bool) string {
	var ids []metadata.BrokerID
	var urls []string
	for _, b := range c.Brokers {
		if match(b.probe) {
			ids, urls = append(ids, b.ID), append(urls, b.storeURL)
		}
	}
	if len(ids) == 0 {
		return ""
	}

	slices.Sort(urls)
	return fmt.Sprintf("%s (%s)", named("broker", ids), strings.Join(slices.Compact(urls), ", "))
}

// storeCause is why the store fails, as the first broker that knows says it.
func (c *Cluster) storeCause() string {
	for _, b := range c.Brokers {
		if b.probe.Failure != "" {
			return fmt.Sprintf(" Broker %d gets: %s.", b.ID, b.probe.Failure)
		}
	}
	return ""
}

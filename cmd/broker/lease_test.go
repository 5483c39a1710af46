package broker

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"thermocline/ingest/insync/lease"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// A store that serves reads and takes no writes cannot have recorded what the others did, so refused
// connections, which a firewall causes too, prove nothing beside it.
func TestRefusalsProveNothingBesideAStoreThatTakesNoWrites(t *testing.T) {
	t.Parallel() // mostly waiting
	meta, objects := metadatamemory.New(), faulty.New(memory.New(memory.Options{}), 1)
	var brokers []*Broker
	closeFrom := func(first int) {
		for _, b := range brokers[first:] {
			if err := b.Close(); err != nil {
				t.Error(err)
			}
		}
		brokers = brokers[:first]
	}
	defer closeFrom(0)
	for i := range 3 {
		b, err := Start(t.Context(), Options{
			Config: brokerConfig(t, i+1, 3, "store.url", "file:///unused"), Metadata: meta,
			Uploads: object.NewCounted(objects), Cold: object.NewCounted(objects), Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		brokers = append(brokers, b)
	}
	all := func(wanted func(lease.Lease) bool) (table lease.Table) {
		until(t, func() error {
			if table = lease.Load(brokers[0].cfg.DataDir); len(table) == 0 {
				return errors.New("there are no leases")
			}
			for id, l := range table {
				if !wanted(l) {
					return fmt.Errorf("shard %d has the lease %+v", id, l)
				}
			}
			return nil
		})
		return table
	}
	all(func(l lease.Lease) bool { return l.Until > 0 })
	objects.SetHook(refusePuts)
	closeFrom(1)
	for id, l := range all(func(l lease.Lease) bool { return l.Lost || l.Until < time.Now().UnixMilli() }) {
		if l.Lost {
			t.Errorf("shard %d: expected its lease to run out, found that it proves the others lost", id)
		}
	}
}

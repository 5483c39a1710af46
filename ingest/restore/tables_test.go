package restore

import (
	"slices"
	"testing"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata/settings"
)

func TestATableGoesBackToWhereATransactionIsUndone(t *testing.T) {
	f := newFormer(t)
	f.write(f.topic("kept", 1), 0, 5)
	f.upload(1, true, false)
	f.upload(2, true, false)
	f.cut()

	p := looked(t, f.store, time.Time{})
	topic := p.Topics[0]
	topic.Config = map[string]string{settings.TableValues: "text", settings.TableRetention: "-1"}
	p.undone[partition.Key{Topic: topic.ID, Partition: 1}] = 2

	if found, want := tableEnds(p)[topic], []int64{5, 2}; !slices.Equal(found, want) {
		t.Errorf("expected the table to keep its rows up to %v, found %v", want, found)
	}
}

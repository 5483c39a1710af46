package survivor

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"thermocline/ingest/group"
	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// A partition has gone back to before a share group's deletion, and the coordinator has not.
func TestAShareGroupThatReturnsInPart(t *testing.T) {
	const name = "workers"
	record := group.EmptyShareGroup(name)

	for title, c := range map[string]struct {
		coordinator         metadata.ShardID
		hadRecord           bool
		wantRecord, warning bool
	}{
		"is listed again":                     {coordinator: 1, wantRecord: true, warning: true},
		"is left alone if it is whole":        {coordinator: 1, hadRecord: true, wantRecord: true},
		"may have its record in a live shard": {coordinator: 2},
	} {
		t.Run(title, func(t *testing.T) {
			r := newRuin(t)
			if c.coordinator == 2 {
				_, err := metadata.CreateShards(t.Context(), r.meta, unfenced, []metadata.Shard{{ID: 2, Home: 4, Replicas: on(4)}})
				r.must(err)
			}
			r.must(metadata.EnsureOffsetsTopic(t.Context(), r.meta, []metadata.ShardID{c.coordinator}, time.Now()))

			offsets := &partition.ShareWrite{Key: newTopic, Op: partition.ResetShare, Share: partition.Share{Group: name}}
			r.with(func(o Options) {
				r.append(o, stateOf(t, 1, made), offsets)
				if c.hadRecord {
					r.append(o, stateOf(t, 1, made, offsets), &partition.CoordinatorWrite{Records: changes([]group.Record{record})})
				}
			})

			var said strings.Builder
			r.must(r.recover(true, func(p *Plan) {
				p.o.Say = func(format string, args ...any) { fmt.Fprintf(&said, format, args...) }
			}))

			hasRecord := false
			for key := range r.replayed().Slot(0).All() {
				hasRecord = hasRecord || key == record.Key
			}
			if hasRecord != c.wantRecord || strings.Contains(said.String(), `share group "workers"`) != c.warning {
				t.Errorf("the coordinator has the group: %v; the operator is told %q", hasRecord, said.String())
			}
		})
	}
}

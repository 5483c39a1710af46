package restore

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"thermocline/ingest/upkeep/tables"
)

// Without that note, the table's old rows would return when it is switched on.
func TestARestoreTellsATableThatItWasSwitchedOff(t *testing.T) {
	f := newFormer(t)
	topic := f.topic("off", 1)
	f.cut()

	p := looked(t, f.store, time.Time{})
	prefix := tables.Bucket{Cluster: p.Cluster}.Prefix(topic)
	f.put(strings.TrimPrefix(prefix, cluster+"/")+"metadata/v1.metadata.json", []byte("{}"))
	f.must(p.Carry(t.Context(), Options{Store: f.store}, 0))

	note := make([]byte, 1024)
	n, err := f.store.GetRange(t.Context(), fmt.Sprintf("%smetadata/restored-%d.json", prefix, p.next), 0, note)
	if err != nil || !strings.Contains(string(note[:n]), `"off":true`) {
		t.Errorf("expected a note that the table is off, found %q, %v", note[:n], err)
	}
}

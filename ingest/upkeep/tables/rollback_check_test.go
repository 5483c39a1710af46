package tables

import (
	"errors"
	"testing"
)

func TestARestoreForeseesThatAnUpsertTableLosesKeys(t *testing.T) {
	p := newUpserts(t)
	p.log.put(0, p.clock.UnixMilli(), []byte("ann"), []byte("old"))
	p.commitRecord("ann", "new")
	p.commitRecord("bob", "new")

	for name, c := range map[string]struct {
		logStart, end int64
		want          error
	}{
		"all records return":                   {logStart: 1, end: 3},
		"an earlier snapshot fits":             {logStart: 1, end: 2},
		"the topic has the replaced value":     {logStart: 0, end: 1},
		"neither a snapshot nor the topic has": {logStart: 1, end: 1, want: ErrNoSnapshot},
	} {
		err := p.CheckRollback(t.Context(), p.topic, Restored{Ends: []int64{c.end}}, []int64{c.logStart})
		if !errors.Is(err, c.want) {
			t.Errorf("%s: expected %v, found %v", name, c.want, err)
		}
	}
}

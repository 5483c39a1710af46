package restore

import (
	"slices"
	"testing"
	"time"
)

// The old site has recorded no defaults, as brokers of 0.3.0.
func TestARaisedRetentionIsNamedOnlyForCopiedRecords(t *testing.T) {
	f := newFormer(t)
	topic := f.topic("t", 1)
	f.write(topic, 0, 4)
	f.upload(1, true, false)
	f.cut()
	old := looked(t, f.store, time.Time{})

	id, named := topic.ID.String(), []string{"topic t, by retention.ms"}
	copied, none := map[string][]End{id: {{Offset: 2}}}, map[string]map[string]string{}
	short := map[string]map[string]string{id: {"retention.ms": "1000"}}

	for name, c := range map[string]struct {
		ends Ends
		want []string
	}{
		"its own":           {Ends{Topics: copied, Keeping: short}, named},
		"the cluster's":     {Ends{Topics: copied, Keeping: none, Defaults: Defaults{Dynamic: map[string]string{"log.retention.ms": "1000"}}}, named},
		"the files' alone":  {Ends{Topics: copied, Keeping: none, Defaults: Defaults{InForce: map[string]string{"log.retention.ms": "1000"}}}, nil},
		"keeping all here":  {Ends{Topics: copied, Keeping: map[string]map[string]string{id: keepingAll()}}, nil},
		"unchanged":         {Ends{Topics: copied, Keeping: none}, nil},
		"no record copied":  {Ends{Keeping: short}, nil},
		"promoted by 0.3.0": {Ends{Topics: copied}, nil},
	} {
		if found, err := raisedRetentions(&c.ends, old); err != nil || !slices.Equal(found, c.want) {
			t.Errorf("%s: expected %q, found %q and %v", name, c.want, found, err)
		}
	}
}

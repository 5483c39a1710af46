package restore

import (
	"maps"
	"slices"
	"testing"
	"time"

	"thermocline/metadata/settings"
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

func TestARaisedRetentionOfATableIsNamed(t *testing.T) {
	f := newFormer(t)
	topic := f.topic("t", 1)
	f.write(topic, 0, 4)
	f.upload(1, true, false)
	f.cut()
	old := looked(t, f.store, time.Time{})
	old.Topics[0].Config = map[string]string{settings.TableValues: "text", settings.TableRetention: "-1"}

	id := topic.ID.String()
	short := map[string]map[string]string{id: {settings.TableValues: "text", settings.TableRetention: "1000"}}

	for offset, want := range map[int64][]string{0: nil, 2: {"table t, by " + settings.TableRetention}} {
		ends := &Ends{Topics: map[string][]End{id: {{Offset: offset}}}, Keeping: short}
		if found, err := raisedRetentions(ends, old); err != nil || !slices.Equal(found, want) {
			t.Errorf("copied up to %d: expected %q, found %q and %v", offset, want, found, err)
		}
	}
}

// The old brokers have kept all by a setting of their own, which the promoted site's brokers lack.
func TestAPromotedSiteBeginsWithTheDefaultOfTheWholeCluster(t *testing.T) {
	d := Defaults{InForce: map[string]string{"log.retention.ms": "-1", "log.retention.bytes": "5"}, Dynamic: map[string]string{"log.retention.ms": "1000"}}

	want := map[string]string{"log.retention.ms": "1000", "log.retention.bytes": "5"}
	if found := d.atPromotedSite(); !maps.Equal(found, want) {
		t.Errorf("expected %v, found %v", want, found)
	}
}

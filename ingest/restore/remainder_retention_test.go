package restore

import (
	"maps"
	"slices"
	"testing"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/format"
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

func TestARetentionThatWasRaisedInTheBrokersFilesIsNamed(t *testing.T) {
	f := newFormer(t)
	topic := f.topic("t", 1)
	f.write(topic, 0, 4)
	f.upload(1, true, false)
	f.cut()

	retaining := func(ms string) *Plan {
		p := looked(t, f.store, time.Time{})
		rows := metadata.WithDefaults(cutRows(p.Cut), settings.NewValues(nil, nil, map[string]string{"log.retention.ms": ms}))

		p.Cut.Rows = nil
		for _, r := range rows {
			p.Cut.Rows = append(p.Cut.Rows, format.CutRow{Key: r.Key, Value: r.Value})
		}
		return p
	}

	ends := &Ends{Topics: map[string][]End{topic.ID.String(): {{Offset: 2}}}}
	f.must(ends.noteKeeping(retaining("2000")))

	for ms, want := range map[string][]string{"1000": nil, "2000": nil, "3000": {"topic t, by retention.ms"}} {
		if found, err := raisedRetentions(ends, retaining(ms)); err != nil || !slices.Equal(found, want) {
			t.Errorf("from 2000 to %s: expected %q, found %q and %v", ms, want, found, err)
		}
	}
}

// The topic has given up its records, so only the table has them.
func TestARaisedRetentionOfATableIsNamed(t *testing.T) {
	f := newFormer(t)
	topic := f.topic("t", 1)
	f.write(topic, 0, 4)
	f.upload(1, true, false)
	f.do(1, &partition.DeleteRecords{Key: partition.Key{Topic: topic.ID}, Offset: 4})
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

func TestATopicThatThePromotedSiteHasDeletedIsNamedOnlyForCopiedRecords(t *testing.T) {
	f := newFormer(t)
	topic := f.topic("t", 1)
	f.write(topic, 0, 4)
	f.upload(1, true, false)
	f.cut()
	old := looked(t, f.store, time.Time{})

	f.remove(topic)
	f.cut()
	promoted := looked(t, f.store, time.Time{})

	for offset, want := range map[int64][]string{0: nil, 2: {"topic t"}} {
		ends := &Ends{Topics: map[string][]End{topic.ID.String(): {{Offset: offset}}}}
		if found := deletedSince(ends, old, promoted); !slices.Equal(found, want) {
			t.Errorf("copied up to %d: expected %q, found %q", offset, want, found)
		}
	}
}

// Nothing has changed at the old site. Its brokers keep all by a setting of their own, which does not fail over.
func TestARetentionThatOnlySingleBrokersHadRaisedIsNamed(t *testing.T) {
	f := newFormer(t)
	topic := f.topic("t", 1)
	f.write(topic, 0, 4)
	f.upload(1, true, false)
	f.cut()

	old := looked(t, f.store, time.Time{})
	rows := metadata.WithDefaults(cutRows(old.Cut), settings.NewValues(nil, nil, map[string]string{"log.retention.ms": "-1"}))
	old.Cut.Rows = nil
	for _, r := range rows {
		old.Cut.Rows = append(old.Cut.Rows, format.CutRow{Key: r.Key, Value: r.Value})
	}

	ends := &Ends{Topics: map[string][]End{topic.ID.String(): {{Offset: 2}}}}
	f.must(ends.noteKeeping(old))
	ends.Defaults.Dynamic = map[string]string{"log.retention.ms": "1000"}

	want := []string{"topic t, by retention.ms"}
	if found, err := raisedRetentions(ends, old); err != nil || !slices.Equal(found, want) {
		t.Errorf("expected %q, found %q and %v", want, found, err)
	}
}

package restore

import (
	"strings"
	"testing"

	"thermocline/metadata"
	"thermocline/tiering/format"
)

func cutOf(topics []*metadata.Topic) *format.Cut {
	cut := &format.Cut{}
	for _, r := range metadata.RestoredRows(nil, metadata.ClusterInfo{}, topics, nil) {
		cut.Rows = append(cut.Rows, format.CutRow{Key: r.Key, Value: r.Value})
	}
	return cut
}

func TestWithoutDigestsWhatDiffersAtTheOldSiteIsNamed(t *testing.T) {
	topic := func(name string, config map[string]string) *metadata.Topic {
		return &metadata.Topic{Name: name, ID: metadata.TopicID{name[0]}, Shards: []metadata.ShardID{1}, Config: config}
	}
	old := cutOf([]*metadata.Topic{topic("same", nil), topic("altered", nil), topic("only-there", nil)})
	promoted := cutOf([]*metadata.Topic{topic("same", nil), topic("altered", map[string]string{"retention.ms": "1"}), topic("new-here", nil)})

	found, err := differences(old, promoted)
	if expected := "topic altered, topic only-there"; err != nil || strings.Join(found, ", ") != expected {
		t.Errorf("expected %q, found %q, %v", expected, found, err)
	}
}

// People repeat what is named. A deletion must be named as one, and only while it would take the topic that was copied.
func TestATopicsDeletionIsNamedUntilItIsRepeated(t *testing.T) {
	topic := func(id byte, config map[string]string) []*metadata.Topic {
		return []*metadata.Topic{{Name: "t", ID: metadata.TopicID{id}, Shards: []metadata.ShardID{1}, Config: config}}
	}

	copied, altered := topic(1, nil), topic(1, map[string]string{"retention.ms": "1"})
	digests, err := metadata.CutDigests(cutRows(cutOf(copied)))
	if err != nil {
		t.Fatal(err)
	}

	for name, test := range map[string]struct {
		old, promoted []*metadata.Topic
		sibling       bool
		want          string
	}{
		"altered":                      {old: altered, promoted: copied, want: "topic t was changed"},
		"deleted":                      {promoted: altered, want: "topic t was deleted"},
		"deleted at both sites":        {},
		"deleted, and made anew here":  {promoted: topic(3, nil)},
		"made anew":                    {old: topic(2, nil), promoted: copied, want: "topic t was deleted and created again"},
		"made anew at both sites":      {old: topic(2, nil), promoted: topic(3, nil), want: "topic t was changed"},
		"made anew only here":          {old: copied, promoted: topic(3, nil)},
		"another one at a second copy": {old: topic(2, nil), promoted: copied, sibling: true, want: "topic t was changed"},
	} {
		ends := &Ends{Digests: digests, Topics: map[string][]End{copied[0].ID.String(): {{}}}, sibling: test.sibling}
		changes, err := changesSince(ends, cutOf(test.old), cutOf(test.promoted))
		if found := strings.Join(changes, "\n"); err != nil || found != test.want {
			t.Errorf("%s: expected %q, found %q, %v", name, test.want, found, err)
		}
	}
}

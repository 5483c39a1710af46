package metadata_test

import (
	"slices"
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

// Each life is a row of steps: a lower-case letter creates the topic of that name, S is the second release's
// first start, M is a broker of today that marks, and U is the upgrade of the last broker.
func TestTopicsFromBeforeRetention(t *testing.T) {
	for _, life := range []struct{ owner, steps, older string }{
		{"", "abMUMc", "ab"},
		{"", "aMbMcUMdMe", "abc"},
		{"", "MUMa", ""},
		{"", "aMb", "ab"},
		{"", "aSUbMcM", "a"},
		{"", "aSbMUMc", "ab"},
		{"", "aUMb", ""}, // nothing tells when the second release came
		{"founded later", "aSUbMc", ""},
	} {
		ctx, s := t.Context(), memory.New()
		must := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatalf("%s: %v", life.steps, err)
			}
		}
		must(metadata.EnsureCluster(ctx, s, metadata.ClusterInfo{ID: "c", Owner: life.owner}))
		broker := &metadata.Broker{ID: 1, Replica: 1}
		cluster := &metadata.Cluster{Brokers: []*metadata.Broker{broker}, Shards: []*metadata.Shard{{ID: 1, Replicas: []metadata.Replica{{ID: 1, Broker: 1}}}}}
		var topics []*metadata.Topic
		for i, step := range life.steps {
			var err error
			cluster.Info, err = metadata.FindCluster(ctx, s)
			must(nil, err)
			switch step {
			case 'S':
				must(metadata.EnsureSecret(ctx, s, make([]byte, 16)))
			case 'M':
				must(metadata.MarkRetention(ctx, s, cluster))
			case 'U':
				broker.StateVersion = 5
			default:
				topics = append(topics, &metadata.Topic{Name: string(step), ID: metadata.TopicID{byte(step)}, Shards: []metadata.ShardID{1}, Created: time.UnixMilli(int64(1000 + i))})
				must(metadata.CreateTopic(ctx, s, *topics[len(topics)-1]))
			}
		}
		archived, err := metadata.ReadArchived(ctx, s)
		must(nil, err)
		for when, rows := range map[string][]metadata.Row{
			"in the end":      archived.Rows,
			"after a restore": metadata.RestoredRows(archived.Rows, metadata.ClusterInfo{ID: "c", Owner: "restored"}, nil, nil),
		} {
			info, err := metadata.CutCluster(rows)
			must(nil, err)
			older := ""
			for _, topic := range slices.DeleteFunc(slices.Clone(topics), func(t *metadata.Topic) bool { return !info.BeforeRetention(t) }) {
				older += topic.Name
			}
			if older != life.older {
				t.Errorf("%s, %s: expected %q from before retention, found %q", life.steps, when, life.older, older)
			}
		}
	}
}

package ingest

import (
	"cmp"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/metadata/settings"
)

func TestWhatDeleteRecordsTellsATable(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "t", 1, map[string]*string{settings.TableValues: new("text"), settings.TableRetention: new("-1")})
	cl, ctx := newClient(t, s, kgo.DefaultProduceTopic("t")), testContext(t)
	for range 10 {
		if err := cl.ProduceSync(ctx, kgo.StringRecord("v")).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}

	mirrorOf := func(source string) {
		row := topicOf(t, s, "t")
		config := map[string]string{settings.TableValues: "text", settings.TableRetention: "-1", settings.MirrorOf: source}
		if err := s.cluster.AlterTopic(ctx, row.ID, row.Revision, config); err != nil {
			t.Fatal(err)
		}
	}

	for _, step := range []struct {
		what, source string
		offset, want int64
	}{
		{"a mirror follows its source's retention", "elsewhere", 6, 0},
		{"the log starts beyond the offset", "", 3, 3},
		{"all records", "", -1, 10},
	} {
		mirrorOf(step.source)

		var starts kadm.Offsets
		starts.AddOffset("t", 0, step.offset, -1)
		deleted, err := kadm.NewClient(cl).DeleteRecords(ctx, starts)

		found := settings.DeletionsOf(topicOf(t, s, "t").Config).Before[0]
		if err := cmp.Or(err, deleted.Error()); err != nil || found != step.want {
			t.Errorf("%s: expected the table to give up the rows before %d, found %d: %v", step.what, step.want, found, err)
		}
	}
}

package lives

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/metadata/settings"
)

// The copy's checkpoint has the trim in the topic's config, and a snapshot from before it. So the promoted table keeps the rows.
func TestATablesTrimThatTheCopyHasOnlyInTheConfigIsNamed(t *testing.T) {
	inScene(t, func(s scene) {
		p := s.createTable()
		s.write(p, nil)
		s.fillTable(p)

		_, err := metadata.UpdateTopic(s.ctx, s.broker.etcd, p.topic.name, func(row *metadata.Topic) error {
			row.Config = settings.Deletions{Before: map[int32]int64{0: p.end}}.AddTo(row.Config)
			return nil
		})
		s.must(err)
		s.sleep(5 * time.Minute)
		s.checkpoint()
		s.must(s.round(restore.CopyOptions{}))

		s.writable(p.key()).do(&partition.DeleteRecords{Key: p.key(), Offset: p.end})
		s.sleep(5 * time.Minute)
		s.checkpoint()
		s.stop()

		s.promote(s.to)
		remainder, err := restore.FindRemainder(s.ctx, s.to.Store, s.bucket.Store)
		s.must(err)
		if want := fmt.Sprintf("topic rows, partition 0, before offset %d, with --with-table", p.end); !slices.Contains(remainder.Trims, want) {
			s.failf("expected %q, found %q", want, remainder.Trims)
		}
	})
}

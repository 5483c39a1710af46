package lives

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
)

func (s scene) warningsOfARestore() string {
	s.sleep(5 * time.Minute)
	s.checkpoint()

	said := &output{}
	_, err := restore.Look(s.ctx, restore.Options{Store: s.bucket.Store, Say: said.say})
	s.must(err)
	return fmt.Sprint(said.lines)
}

func TestARestoreWarnsOfWhatKafkaStreamsCannotNotice(t *testing.T) {
	inScene(t, func(s scene) {
		s.createWith("app-repartition", map[string]string{"retention.ms": "-1"})
		p := s.history.topics[len(s.history.topics)-1].partitions[0]
		for range 20 { // Each picks some partitions.
			s.commitOffset()
		}
		s.write(p, nil)

		if said := s.warningsOfARestore(); strings.Contains(said, "WARNING") {
			s.failf("expected no warning, found %s", said)
		}

		s.writable(p.key()).do(&partition.DeleteRecords{Key: p.key(), Offset: p.end})
		s.create("app-changelog")
		s.create("changelog__group--in--default")

		said := s.warningsOfARestore()
		for _, words := range []string{fmt.Sprint("app-repartition/0 offsets 0 to ", p.end-1), "delete their state.dir", "delete their state_dir"} {
			if !strings.Contains(said, words) {
				s.failf("expected %q, found %s", words, said)
			}
		}
	})
}

package lives

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/tiering/object/memory"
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

		// This creates the share group whose offsets commitOffset writes.
		s.askCoordinator(0, group.Call{Request: &kmsg.AlterShareGroupOffsetsRequest{GroupID: workers}})
		for range 20 { // Each picks some partitions.
			s.commitOffset()
		}
		s.write(p, nil)
		s.writable(p.key()).upload()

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

func TestARestoreWarnsOfCommitsThatMayOutliveTheirResults(t *testing.T) {
	inScene(t, func(s scene) {
		const warning = `the groups ["` + readers + `" "` + workers + `"] return with commits`

		// The snapshots get the commits, and the store does not get the result.
		s.write(s.history.partitions()[0], nil)
		s.sleep(time.Second)
		s.commitOffset()
		s.checkpoint()

		said := &output{}
		o := restore.Options{Store: s.bucket.Store, Say: said.say}
		_, _, _, err := restore.Rehearse(s.ctx, o, memory.New(memory.Options{}))
		if s.must(err); strings.Contains(fmt.Sprint(said.lines), warning) {
			s.failf("expected no warning in a drill, found %s", said.lines)
		}

		_, err = restore.Look(s.ctx, o)
		if s.must(err); !strings.Contains(fmt.Sprint(said.lines), warning) {
			s.failf("expected %q, found %s", warning, said.lines)
		}
	})
}

func (s scene) warningsAfterALostResult(commit func()) string {
	s.write(s.history.partitions()[0], nil)
	commit()
	s.checkpoint()

	said := &output{}
	_, err := restore.Look(s.ctx, restore.Options{Store: s.bucket.Store, Say: said.say})
	s.must(err)
	return fmt.Sprint(said.lines)
}

func (s scene) commitFor(name string) {
	p := s.history.partitions()[0]
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version, req.Group, req.Generation = 8, name, -1
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: p.topic.name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: p.number, LeaderEpoch: -1}}}}
	s.askCoordinator(0, group.Call{Request: req})
}

func TestARestoreWarnsOfACommitInTheMillisecondOfItsResult(t *testing.T) {
	inScene(t, func(s scene) {
		said := s.warningsAfterALostResult(func() { s.commitFor("quick") })
		if !strings.Contains(said, `"quick"`) {
			s.failf("expected the group's name, found %s", said)
		}
	})
}

func TestARestoreNamesEveryGroupWithALateCommit(t *testing.T) {
	inScene(t, func(s scene) {
		const groups = 25

		said := s.warningsAfterALostResult(func() {
			s.sleep(time.Second)
			for n := range groups {
				s.commitFor(fmt.Sprint("job-", n))
			}
		})

		for n := range groups {
			if name := fmt.Sprintf(`"job-%d"`, n); strings.Count(said, name) != 1 {
				s.failf("expected %s once, found %s", name, said)
			}
		}
	})
}

func TestARestoreNamesATopicThatIsNewerThanTheCheckpoint(t *testing.T) {
	inScene(t, func(s scene) {
		s.checkpoint()
		s.createWith("new", nil)

		p := s.history.topics[len(s.history.topics)-1].partitions[0]
		s.write(p, nil)
		s.writable(p.key()).upload()

		said := &output{}
		_, err := restore.Look(s.ctx, restore.Options{Store: s.bucket.Store, Say: said.say})
		s.must(err)
		if !said.has("topic new is not in the checkpoint") {
			s.failf("expected the topic to be named, found %q", said.lines)
		}
	})
}

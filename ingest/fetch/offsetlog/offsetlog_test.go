package offsetlog_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/fetch/offsetlog"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/journal"
	"thermocline/ingest/partition"
	"thermocline/wal/batch"
)

// rig is slot 0 of a shard with its partition, and stands in for the coordinator.
type rig struct {
	*testing.T
	replica *ingesttest.Replica
	log     *offsetlog.Log
	key     partition.Key
	tell    func(uint32, uint64, []partition.CoordinatorRecord)
}

func (r *rig) Observe(fn func(uint32, uint64, []partition.CoordinatorRecord)) { r.tell = fn }

func withRig(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{T: t, replica: ingesttest.NewReplica(1), key: partition.Key{Topic: [16]byte{1}}}
		r.do(&partition.CreatePartition{Key: r.key, Name: "__consumer_offsets"})
		r.log = offsetlog.New(r, slog.New(slog.DiscardHandler), time.Now)
		defer r.log.Close()
		test(r)
	})
}

func (r *rig) do(command any) {
	if err := r.replica.Command(command).Err; err != nil {
		r.Fatal(err)
	}
}

// commit writes a group's offset as package group draws it, or with -1 deletes it.
func (r *rig) commit(group string, offset int64, metadata string, told bool) {
	record := partition.CoordinatorRecord{Key: fmt.Sprintf("\x00%c%s\x03t\x00\x00\x00\x00", len(group), group)}
	if offset >= 0 {
		e := journal.Encoder{1}
		e.I64(offset)
		e = append(e, make([]byte, 4+8+8+16)...)
		e.String(metadata)
		record.Value = e
	}
	w := &partition.CoordinatorWrite{After: r.replica.State().Slot(0).Number, Records: []partition.CoordinatorRecord{record}}
	if r.do(w); told {
		r.tell(0, w.After+1, w.Records)
	}
	synctest.Wait()
}

// records lists what the partition has from an offset on, as group=offset, and a group's tombstone as -group.
func (r *rig) records(from int64) (list []string) {
	v, _ := r.replica.State().View(r.key)
	for _, ref := range v.Tail(max(from, v.LogStart), 1<<30, true, v.HW, nil) {
		payload, err := r.replica.Payload(ref.Index, ref.Term)
		if err != nil {
			r.Fatal(err)
		}
		b, _ := backend.BatchAt(payload, &ref)
		err = batch.Iterate(b, func(rec batch.Record) bool {
			var group kmsg.GroupMetadataKey
			if group.ReadFrom(rec.Key) == nil && group.Version == 2 && rec.Value == nil {
				list = append(list, "-"+group.Group)
				return true
			}

			key, value := kmsg.OffsetCommitKey{}, kmsg.OffsetCommitValue{Offset: -1}
			if key.ReadFrom(rec.Key) != nil || rec.Value != nil && value.ReadFrom(rec.Value) != nil {
				r.Fatalf("not Kafka's: %+v", rec)
			}
			list = append(list, fmt.Sprint(key.Group, "=", value.Offset))
			return true
		})
		if err != nil {
			r.Fatal(err)
		}
	}
	return list
}

func (r *rig) expect(what, want string) {
	r.Helper()
	synctest.Wait()
	if found := strings.Join(r.records(r.log.Earliest(r.replica, r.key)), " "); found != want {
		r.Errorf("%s: expected %q for a new reader, found %q", what, want, found)
	}
}

// expectKept is expect for a reader that is behind.
func (r *rig) expectKept(what, want string) {
	r.Helper()
	synctest.Wait()
	if found := strings.Join(r.records(0), " "); found != want {
		r.Errorf("%s: expected %q to be kept, found %q", what, want, found)
	}
}

func TestALifeOfFeeds(t *testing.T) {
	withRig(t, func(r *rig) {
		r.commit("a", 1, "", true)
		r.commit("a", 2, "", true)
		r.commit("b", 1, "", true)
		r.expect("without a reader", "")
		<-r.log.CatchUp(r.replica, r.key)
		r.commit("a", 3, "", true)
		r.commit("b", -1, "", true)
		r.expect("with one", "a=2 b=1 a=3 b=-1")

		r.commit("a", -1, "", false)
		r.commit("c", 1, "", true)
		<-r.log.CatchUp(r.replica, r.key)
		r.expect("after a write that was missed", "c=1")

		r.replica.Change(func() { r.replica.Lead.Term++ })
		<-r.log.CatchUp(r.replica, r.key)
		r.expect("in a new term", "c=1")
		<-time.After(4 * time.Minute)
		<-r.log.CatchUp(r.replica, r.key)
		r.expectKept("some minutes into that term", "a=2 b=1 a=3 b=-1 c=1 c=1")
		<-time.After(2 * time.Minute)
		r.expectKept("a little later", "c=1")
		<-time.After(10 * time.Minute)
		r.commit("c", 2, "", true)
		r.expectKept("long after the last reader", "")

		r.replica.Change(func() { r.replica.Full = true })
		<-r.log.CatchUp(r.replica, r.key)
		r.replica.Change(func() { r.replica.Full = false })
		<-time.After(2 * time.Second)
		r.log.Read(r.replica, r.key)
		r.expect("after a full log", "c=2")
	})
}

func TestAPartitionThatHasHadRecordsEndsWithOne(t *testing.T) {
	withRig(t, func(r *rig) {
		const placeholder = "-__thermocline_placeholder"
		<-r.log.CatchUp(r.replica, r.key)
		r.expect("before the first group", "")

		r.commit("a", 1, "", true)
		r.commit("a", -1, "", true)
		r.expect("after its deletion", "a=1 a=-1")

		r.replica.Change(func() { r.replica.Lead.Term++ })
		<-r.log.CatchUp(r.replica, r.key)
		r.expect("in a new term", placeholder)
		<-time.After(6 * time.Minute)
		r.expectKept("after the earlier records are deleted", placeholder)

		<-time.After(10 * time.Minute)
		r.expectKept("long after the last reader", "")
		<-r.log.CatchUp(r.replica, r.key)
		r.expect("for the next reader", placeholder)
	})
}

func TestALongFeedStaysShort(t *testing.T) {
	withRig(t, func(r *rig) {
		const commits = 1300
		r.commit("quiet", 7, "", true)
		r.log.Read(r.replica, r.key)
		for offset := range int64(commits) {
			r.commit("busy", offset, strings.Repeat("m", 30_000), true)
		}
		for range 11 {
			<-time.After(time.Minute)
			<-r.log.CatchUp(r.replica, r.key)
		}
		if list := r.records(0); len(list) > commits*2/3 || !strings.Contains(fmt.Sprint(list), "quiet=7") || list[len(list)-1] != fmt.Sprint("busy=", commits-1) {
			r.Errorf("%d records, from %s to %s", len(list), list[0], list[len(list)-1])
		}
	})
}

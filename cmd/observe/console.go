package observe

import (
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/console/survey"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/storeurl"
)

// Counters are the running totals from which the console draws its rates.
func (b *Broker) Counters() survey.Counters {
	stats := b.Clients.Server.Stats()
	c := survey.Counters{BytesIn: stats.RecordBytesIn, BytesOut: stats.HotBytesOut + stats.ColdBytesOut}
	if at := slices.IndexFunc(stats.Keys, func(k wire.KeyStats) bool { return k.Key == kmsg.Produce.Int16() }); at >= 0 {
		c.Acks = stats.Keys[at].Latency
	}
	for _, store := range []object.Store{b.Store.Uploads, b.Store.Cold} {
		if counted, ok := object.As[*object.Counted](store); ok {
			for op, n := range counted.Stats() {
				sum := &c.Store[op]
				sum.Calls, sum.Failures, sum.Bytes, sum.Nanos = sum.Calls+n.Calls, sum.Failures+n.Failures, sum.Bytes+n.Bytes, sum.Nanos+n.Nanos
			}
		}
	}
	return c
}

// Report is this broker's part of what the console shows of the cluster.
func (b *Broker) Report() survey.Report {
	st := b.Status()
	unsigned := func(lines []string) []string {
		for i := range lines {
			lines[i] = strings.TrimPrefix(lines[i], fmt.Sprintf("broker %d: ", b.ID))
		}
		return lines
	}
	r := survey.Report{
		Drained: b.Office.Drained(b.ID), Remarks: unsigned(st.Remarks), Store: storeurl.Redact(b.Config.StoreURL), Bucket: st.Bucket,
		Log: survey.Log{Used: st.Log.Used, Max: st.Log.Max, TimeToFull: float64(st.Log.TimeToFull)}, Unreachable: b.linkFailures(), StalledLinks: b.stalledLinks(), Stuck: st.stuck,
		Copy: st.Restorable.Copy, Handover: st.Restorable.Handover, StoreMove: marker.FollowerOf(b.Store.Uploads).Position(),
	}
	r.AcceptedWarnings = st.AcceptedWarnings
	r.Readers = b.connectedReaders()
	if r.StoreMove != nil && r.StoreMove.Arrived {
		r.Store = storeurl.Redact(b.Config.NextStore())
	}
	if st.Ready != "yes" {
		r.Reasons = unsigned(strings.Split(st.Ready, "\n"))
	}

	r.Followed = map[metadata.ShardID]metadata.BrokerID{}
	for i := range st.Shards {
		s := &st.Shards[i]
		if s.Serving {
			led := b.ledShard(s)
			led.VolumesFull = slices.Contains(st.volumesFull, s.Shard)
			r.Led = append(r.Led, led)
			continue
		}

		id, leader := metadata.ShardID(s.Shard), metadata.BrokerID(s.Leader)
		if replica, ok := b.Replicas.Get(id); ok && leader != metadata.NoBroker && !replica.Leadership().Stale {
			r.Followed[id] = leader
		}
	}
	return r
}

// connectedReaders is survey.Report.Readers.
func (b *Broker) connectedReaders() map[metadata.BrokerID]bool {
	if b.Peers == nil {
		return nil
	}

	connected := map[metadata.BrokerID]bool{}
	for _, reader := range b.View.Cluster().Readers {
		connected[reader.ID] = b.Peers.Asks(uint64(reader.Replica))
	}
	return connected
}

func (b *Broker) ledShard(st *ShardStatus) survey.Shard {
	s := survey.Shard{ID: metadata.ShardID(st.Shard), Leader: b.ID, Term: st.Term}
	for _, v := range st.Voters {
		r := survey.Replica{Broker: metadata.BrokerID(v.Broker), Follows: true}
		if r.Broker != b.ID {
			r.Follows, r.Behind = v.KeepsUp, behind(st.Commit, v.Match)
			r.Match = v.Match
		}
		s.Replicas = append(s.Replicas, r)
	}
	if r := st.Restorable; r != nil {
		s.PendingBytes, s.PendingAge, s.StateAge = r.PendingBytes, r.PendingAge, r.StateAge
	}
	if sealer, ok := b.Store.Sealing.Sealer(s.ID); ok {
		s.Blocked = sealer.Stats().Blocked.Seconds()
	}
	if r, ok := b.Replicas.Get(s.ID); ok {
		s.Stalled = r.InSync().Stalled
		s.Copies, s.MostCopies = r.Copies(), b.Clients.Server.MostCopies()
	}
	if st.Replacing != nil {
		s.Move = &survey.Move{Step: st.Replacing.Step, Error: st.Replacing.Error}
	}
	return s
}

package survey

import (
	"errors"
	"strings"
	"testing"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// world is three brokers, of which the first leads the one shard.
type world struct {
	brokers []*metadata.Broker
	row     metadata.Shard
	told    map[metadata.BrokerID]*vitals
	silent  map[metadata.BrokerID]error
	led     *Shard
}

func health(change func(*world)) Finding {
	w := &world{row: metadata.Shard{ID: 7}, told: map[metadata.BrokerID]*vitals{}, silent: map[metadata.BrokerID]error{}}
	led := []Shard{{ID: 7, Leader: 1, Term: 2}}
	for id := metadata.BrokerID(1); id <= 3; id++ {
		w.brokers = append(w.brokers, &metadata.Broker{ID: id, StateVersion: partition.Version})
		w.row.Replicas = append(w.row.Replicas, metadata.Replica{Broker: id})
		w.told[id] = &vitals{Report: Report{Log: Log{Max: 100, TimeToFull: 3 * 3600}}}
		led[0].Replicas = append(led[0].Replicas, Replica{Broker: id, Follows: true})
	}
	w.told[1].Led, w.led = led, &led[0]
	change(w)
	told := map[metadata.BrokerID]vitals{}
	for id, v := range w.told {
		if w.silent[id] == nil {
			told[id] = *v
		}
	}
	rows := metadata.NewCluster(metadata.ClusterInfo{}, w.brokers, []*metadata.Shard{&w.row}, []metadata.LeaderHint{{Shard: 7, Broker: 1}})
	c := assemble(rows, &metadata.Cuts{}, told, w.silent)
	c.judge(3)
	return c.Health
}

func TestTheWorstThingIsNamed(t *testing.T) {
	refused := errors.New("refused")
	damaged := []Scrubbed{{Shard: 7, At: 1, Report: tiering.ScrubReport{Damaged: 2}}}
	for _, tc := range []struct {
		level, says string
		change      func(*world)
	}{
		{OK, "All is well", func(*world) {}},
		{OK, "All is well", func(w *world) { w.told[2].Led = []Shard{{ID: 7, Leader: 2, Term: 1, Stalled: true}} }}, // deposed
		{OK, "All is well", func(w *world) { w.told[1].Scrubs, w.told[2].Scrubs = damaged, []Scrubbed{{Shard: 7, At: 2}} }},
		{OK, "All is well", func(w *world) { w.row.ID, w.row.Added = 8, true }}, // not begun, and empty
		{Notice, "older version", func(w *world) { w.silent[1], w.brokers[0].StateVersion = refused, 1 }},
		{Notice, "shard 7 are moving", func(w *world) { w.row.Replacing = &metadata.Replacement{} }},
		{Warning, "Broker 3 is down", func(w *world) { delete(w.told, 3); w.told[1].Remarks = []string{"what follows from it"} }},
		{Warning, "can be reached (refused)", func(w *world) { w.silent[2] = refused }},
		{Warning, "Broker 2 is not ready: disk", func(w *world) { w.told[2].Reasons = []string{"disk"} }},
		{Warning, "Broker 2 is behind in shard 7", func(w *world) { w.led.Replicas[1].Follows = false }},
		{Warning, "fewer than 3 copies", func(w *world) { w.led.Replicas = w.led.Replicas[:1]; delete(w.told, 2); delete(w.told, 3) }},
		{Warning, VolumeFull, func(w *world) { w.told[3].Remarks = []string{VolumeFull} }},
		{Critical, "Writes are refused", func(w *world) { w.told[1].Remarks = []string{VolumeFull} }},
		{Critical, "Writes are refused", func(w *world) { w.told[3].Remarks = []string{VolumeFull}; delete(w.told, 2) }},
		{Warning, "80 % full", func(w *world) { w.told[3].Log.Used = 80 }},
		{Critical, "slowed down or refused", func(w *world) { w.told[3].Log.Used = 100 }},
		{Critical, "Writes are refused", func(w *world) { w.told[3].Remarks, w.led.Copies, w.led.VolumesFull = []string{VolumeFull}, 2, true }},
		{Warning, "does not respond", func(w *world) { w.told[3].Remarks, w.led.Copies, w.silent[2] = []string{VolumeFull}, 2, refused }},
		{Critical, "full in 5 min, unless another broker", func(w *world) { w.told[3].Traffic.StoreFailing, w.told[3].Log.TimeToFull = true, 300 }},
		{Warning, "full in 3 h", func(w *world) { w.led.Blocked = 60 }},
		{Critical, "full in 5 min", func(w *world) { w.led.Blocked, w.told[2].Log.TimeToFull = 60, 300; delete(w.told, 3) }},
		{Critical, "Act only if this persists. Bring back broker 1", func(w *world) { w.silent[1] = refused }},
		{Critical, "mend this broker's network instead. Bring back brokers 1 and 2", func(w *world) { delete(w.told, 1); w.silent[2] = refused }},
		{Critical, "Nothing is acknowledged", func(w *world) { w.led.Stalled = true; delete(w.told, 3) }},
		{Critical, "committed for 10 s in shard 7, led by broker 1", func(w *world) { w.told[1].Stuck = []metadata.ShardID{7} }},
		{Warning, "from broker 1 reach broker 3, but large ones do not. Check the MTU", func(w *world) { w.told[1].StalledLinks = []metadata.BrokerID{3} }},
		{OK, "All is well", func(w *world) { w.told[2].Stuck = []metadata.ShardID{7} }}, // deposed
		{OK, "All is well", func(w *world) { w.told[1].Store, w.told[2].Store = "s3://a", "s3://a?endpoint=proxy" }},
		{Warning, "Checkpoint 9 is missing", func(w *world) { w.told[1].Probe.Lacks, w.told[2].Probe.Has = 9, 8 }},
		{Critical, "not in that of broker 2 (s3://copy)", func(w *world) { w.told[1].Probe.Has, w.told[2].Probe.Lacks, w.told[2].Store = 9, 9, "s3://copy" }},
		{Warning, "Broker 2 gets: ExpiredToken", func(w *world) { w.led.Blocked, w.told[2].Probe.Failure = 60, "ExpiredToken" }},
		{OK, "All is well", func(w *world) { w.told[1].Unreachable = map[metadata.BrokerID]string{3: "long ago"} }},
		{Warning, "Broker 1 cannot connect to broker 3: no such host", func(w *world) {
			delete(w.told, 3)
			w.told[1].Unreachable = map[metadata.BrokerID]string{3: "no such host"}
		}},
		{Notice, "The loss of rack a", func(w *world) { w.brokers[0].Rack, w.brokers[1].Rack, w.brokers[2].Rack = "a", "a", "b" }},
		{OK, "All is well", func(w *world) { w.brokers[0].Rack, w.brokers[1].Rack, w.brokers[2].Rack = "a", "a", "a" }},
		{Critical, "damaged (2)", func(w *world) { w.told[3].Scrubs = damaged }},
	} {
		if f := health(tc.change); f.Level != tc.level || !strings.Contains(f.What+" "+f.Do, tc.says) {
			t.Errorf("expected %s, %q, found %+v", tc.level, tc.says, f)
		}
	}
}

func TestPulseForgetsThePast(t *testing.T) {
	var p pulse
	var c Counters
	for i := range 2 * beatsKept {
		c.BytesIn += 2000
		c.Acks[10] += 980 // below 1 ms
		c.Acks[13] += 20  // 4 to 8 ms
		if i < 2*beatsKept-beatsNow {
			c.Acks[20] += 1000
		}
		p.take(time.Time{}.Add(time.Duration(i)*beat), c)
	}
	if got := p.traffic(); len(got.Beats) != beatsKept || got.Now.In != 1000 || got.Now.AckP99 < 0.004 || got.Now.AckP99 > 0.008 || got.Beats[beatsNow].AckP99 < 0.5 {
		t.Errorf("found %+v now, and %d beats", got.Now, len(got.Beats))
	}
}

func TestRatesAreOfGrowthAlone(t *testing.T) {
	var g growth
	for _, step := range []struct {
		at, ends   int64
		partitions int
		rate       float64 // -1: none
	}{{0, 100, 1, -1}, {2, 120, 1, 10}, {8, 180, 1, 10}, {14, 180, 1, 0}, {15, 9000, 2, -1}, {600, 9100, 2, -1}} {
		c, got := census{1: {"t": {Told: step.partitions, ends: step.ends}}}, -1.0
		if g.rate(c, time.Unix(step.at, 0)); c[1]["t"].Rate != nil {
			got = *c[1]["t"].Rate
		}
		if got != step.rate {
			t.Errorf("%+v: found %v", step, got)
		}
	}
}

func TestAnExpiredCheckpointIsNotMissed(t *testing.T) {
	store := memory.New(memory.Options{})
	if err := store.Put(t.Context(), format.CutKey("c", 5), strings.NewReader("x"), object.PutOptions{CRC32C: object.CRC32C([]byte("x"))}); err != nil {
		t.Fatal(err)
	}

	for newest, want := range map[uint64]probe{0: {}, 4: {}, 5: {Has: 5}, 6: {Lacks: 6}} {
		if found := probeFor(t.Context(), store, "c", newest); found != want {
			t.Errorf("checkpoint %d: expected %+v, found %+v", newest, want, found)
		}
	}
}

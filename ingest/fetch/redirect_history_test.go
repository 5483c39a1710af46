package fetch

import (
	"testing"
	"time"

	"thermocline/ingest/partition"
	"thermocline/ingest/reader"
	"thermocline/metadata"
	"thermocline/metadata/settings"
)

// Each fetch forgets its hot partitions. If the cold ones went with them, the consumer would be sent for ever
// to a reader that it cannot reach.
func TestAHotPartitionLeavesTheHistoryOfAColdOne(t *testing.T) {
	var history redirects
	cold, hot, began := partition.Key{Partition: 1}, partition.Key{Partition: 2}, time.Now()

	if !history.allow(cold, 0, 7, began, evidence{repeat: redirectRepeat}) {
		t.Fatal("the first fetch is not sent to the reader")
	}
	history.forget(hot)

	if history.allow(cold, 0, 7, began.Add(2*redirectRepeat), evidence{repeat: redirectRepeat}) {
		t.Error("a consumer that has come back without records is sent to the reader again")
	}
}

func TestWithADriftTheReadersReportDecides(t *testing.T) {
	const long = 10 * time.Second
	type step struct {
		offset int64
		after  time.Duration
		visit  reader.Visit
		sent   bool
	}

	for name, steps := range map[string][]step{
		"it never arrives, and is served as soon as without a drift": {{0, time.Second, reader.NoVisit, false}},
		"it returns after each empty response until its replay begins": {
			{0, time.Second, reader.Arrived, true}, {0, time.Second, reader.Arrived, true},
			{0, time.Second, reader.Arrived, true}, {0, time.Second, reader.Served, true},
		},
		"it arrives, and never gets records": {{0, long, reader.Arrived, true}, {0, long, reader.Arrived, false}},
		"an arrival before the last redirect gives it no more time": {
			{0, long, reader.Arrived, true}, {0, time.Second, reader.NoVisit, false},
		},
		"one miss is forgiven after each report, but not two": {
			{0, long, reader.Served, true}, {0, long, reader.Served, true}, {0, long, reader.NoVisit, true},
			{0, long, reader.Served, true}, {0, long, reader.NoVisit, true}, {0, long, reader.NoVisit, false},
		},
		"one miss is forgiven after records": {{5, long, reader.NoVisit, true}, {5, long, reader.NoVisit, true}, {5, long, reader.NoVisit, false}},
		"after a stay none is, and the next stay is longer": {
			{0, time.Second, reader.NoVisit, false}, {5, firstStay, reader.NoVisit, true}, {5, time.Second, reader.Served, true},
			{5, time.Second, reader.NoVisit, false}, {9, firstStay, reader.NoVisit, false},
		},
	} {
		var history redirects
		now := time.Now()
		why := evidence{repeat: redirectRepeat, drift: true}
		history.allow(partition.Key{}, 0, 7, now, why)

		for i, step := range steps {
			switch at := now.Add(step.after / 2); step.visit {
			case reader.Arrived:
				why.arrived = at
			case reader.Served:
				why.served = at
			case reader.NoVisit:
			}
			now = now.Add(step.after)

			if sent := history.allow(partition.Key{}, step.offset, 7, now, why); sent != step.sent {
				t.Errorf("%s: return %d: sent to the reader: %v", name, i, sent)
			}
		}
	}
}

// Readers report only topics with a drift, and only to leaders. Elsewhere the offset alone decides, and polls keep their length.
func TestOnlyALeaderWithADriftCountsOnTheReader(t *testing.T) {
	drift := map[string]string{settings.ReplayMaxDrift: "1000"}

	for name, c := range map[string]struct {
		config        map[string]string
		leads, counts bool
	}{
		"a leader with a drift":    {config: drift, leads: true, counts: true},
		"a leader without a drift": {leads: true},
		"a follower with a drift":  {config: drift},
	} {
		r := router{visits: new(reader.Visits), req: &request{conn: new(Conn), began: time.Now()}}
		sent := func(offset int64) bool {
			loc := location{request: &partitionRequest{offset: offset}}
			loc.Topic = &metadata.Topic{Config: c.config}
			r.req.began = r.req.began.Add(2 * redirectRepeat)
			return r.sendToReader(&loc, 7, c.leads)
		}

		if !sent(0) || !sent(5) {
			t.Fatalf("%s: a consumer that gets records at the reader is not sent there", name)
		}
		if forgiven := sent(5); forgiven != c.counts {
			t.Errorf("%s: a return without records is forgiven: %v", name, forgiven)
		}
		if active := r.visits.Active(r.req.began); active != c.counts {
			t.Errorf("%s: long polls are short: %v", name, active)
		}
	}
}

func TestRecordsFromAReaderCountForAMinute(t *testing.T) {
	var conn Conn
	began := time.Now()

	conn.served.Store(&began)
	if !conn.servedLately(began.Add(redirectMemory/2)) || conn.servedLately(began.Add(redirectMemory)) {
		t.Error("expected the connection to count as served for a minute")
	}
}

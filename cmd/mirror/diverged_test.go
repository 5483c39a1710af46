package mirror

import (
	"errors"
	"io"
	"math"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/wal/batch"
)

// holding returns a cluster whose only partition has a batch for each value. All have the same leader epoch.
func holding(t *testing.T, id string, values ...string) *cluster {
	c := faked(t, id, kmsg.DeleteACLs, nil)
	for _, value := range values {
		must(t, c.raw.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: []byte(value), Timestamp: time.UnixMilli(1000)}).FirstErr())
	}
	return c
}

// pairOf returns the only partition of two clusters, which end at the given offsets.
func pairOf(t *testing.T, m *mirror, fromEnd, toEnd int64) *pair {
	p := &pair{from: onlyLog(t, m.source), to: onlyLog(t, m.target), lastCopiedEpoch: math.MaxInt32}
	p.from.end, p.to.end = fromEnd, toEnd
	return p
}

func TestACopyDoesNotGoOnInAnotherHistory(t *testing.T) {
	for name, c := range map[string]struct {
		source   []string
		diverged bool
	}{
		"the same":        {[]string{"a", "b"}, false},
		"as long":         {[]string{"a", "x"}, true},
		"grown beyond it": {[]string{"a", "x", "y"}, true},
	} {
		m := &mirror{source: holding(t, "source", c.source...), target: holding(t, "target", "a", "b")}
		p := pairOf(t, m, int64(len(c.source)), 2)

		l := &lane{mirror: m, troubles: &troubles{}, pairs: []*pair{p}, most: 1}
		l.step(t.Context())
		if err := errors.Join(l.troubles.first()...); errors.Is(err, errDiverged) != c.diverged || (err != nil) != c.diverged {
			t.Errorf("%s: found %v", name, err)
		}
	}
}

func TestACopyWaitsUntilASlowSourceHasSentItsLastRecord(t *testing.T) {
	empty := func(req kmsg.Request) kmsg.Response {
		asked := req.(*kmsg.FetchRequest).Topics[0]
		partitions := []kmsg.FetchResponseTopicPartition{kmsg.NewFetchResponseTopicPartition()}
		return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{{Topic: asked.Topic, TopicID: asked.TopicID, Partitions: partitions}}}
	}

	for name, c := range map[string]struct {
		sourceEnd         int64
		compacted, goesOn bool
	}{
		"as long":              {2, false, false},
		"compacted, and grown": {3, true, false},
		"compacted to its end": {2, true, true},
	} {
		m := &mirror{source: faked(t, "source", kmsg.Fetch, empty), target: holding(t, "target", "a", "b")}
		p := pairOf(t, m, c.sourceEnd, 2)
		p.compacted = c.compacted

		l := &lane{mirror: m, troubles: &troubles{}}
		if l.findLast(t.Context(), p) != c.goesOn {
			t.Errorf("%s: expected it to go on: %t, found %v", name, c.goesOn, l.troubles.first())
		}
	}
}

func TestTheLastBatchIsForgottenWhenTheSourceWasOutOfSight(t *testing.T) {
	for name, c := range map[string]struct {
		between   func(*mirror, *pair)
		forgotten bool
	}{
		"nothing":      {func(*mirror, *pair) {}, false},
		"a new leader": {func(_ *mirror, next *pair) { next.from.epoch++ }, true},
		"a failed survey": {func(m *mirror, _ *pair) {
			m.source = m.target
			m.round(t.Context(), true)
		}, true},
		"a failed fetch": {func(m *mirror, _ *pair) {
			m.source = faked(t, "source", kmsg.Fetch, func(kmsg.Request) kmsg.Response {
				return &kmsg.FetchResponse{ErrorCode: kerr.UnknownServerError.Code}
			})
			s := &survey{pairs: []*pair{pairOf(t, m, 1, 1)}}
			m.recallLast(s.pairs)
			m.copyRecords(t.Context(), s, time.Time{}, false)
		}, true},
	} {
		m := &mirror{source: holding(t, "source", "a"), target: holding(t, "target", "a"), last: map[place]lastBatch{}}
		m.say = voice{out: io.Discard, held: map[string]time.Time{}}
		m.copyRecords(t.Context(), &survey{pairs: []*pair{pairOf(t, m, 1, 1)}}, time.Time{}, false)

		next := pairOf(t, m, 1, 1)
		c.between(m, next)
		if m.recallLast([]*pair{next}); (next.last.end == 0) != c.forgotten {
			t.Errorf("after %s: found %+v", name, next.last)
		}
	}
}

func TestOnlyAnotherRecordMeansAnotherHistory(t *testing.T) {
	whole := batchAt(4, 1, "a", "b")
	cleaned, err := batch.Retain(whole, 5000, func(r batch.Record) bool { return r.OffsetDelta == 0 })
	must(t, err)
	marker := func(producer, timestamp int64) batch.Batch {
		return abortMarkerAt(kadm.DescribedProducer{ProducerID: producer}, 5, 1, timestamp)
	}

	for name, c := range map[string]struct {
		theirs, ours batch.Batch
		want         error
	}{
		"in another batch":            {batchAt(5, 1, "b", "c"), whole, nil},
		"compacted since":             {cleaned, whole, nil},
		"compacted with its batch":    {batchAt(9, 1, "c"), whole, nil},
		"compacted in another leader": {whole, cleaned, nil},
		"another value":               {batchAt(4, 1, "a", "x"), whole, errDiverged},
		"the same marker":             {marker(7, 1000), marker(7, 1000), nil},
		"an emptied marker":           {emptiedMarker(t, 5), marker(7, 1000), nil},
		"a later marker":              {marker(7, 2000), marker(7, 1000), errDiverged},
		"another producer's marker":   {marker(8, 1000), marker(7, 1000), errDiverged},
		"a record for a marker":       {whole, marker(7, 1000), errDiverged},
	} {
		if err := checkSameRecord(c.theirs, c.ours, 5); !errors.Is(err, c.want) {
			t.Errorf("%s: expected %v, found %v", name, c.want, err)
		}
	}
}

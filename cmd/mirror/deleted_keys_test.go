package mirror

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/wal/batch"
)

// keyed builds the batch of a step: "a=1" is a value, "a=" a tombstone, and "T" before either a transaction's record.
func keyed(offset int64, step string) batch.Batch {
	const producer = 7
	if step == "gap" {
		return batch.Gap(offset, offset+1, 0)
	}
	if step == "abort" {
		return abortMarker(kadm.DescribedProducer{ProducerID: producer}, offset, 0)
	}

	o := batch.BuilderOptions{BaseOffset: offset}
	step, o.Transactional = strings.CutPrefix(step, "T")
	if o.Control = step == "commit"; o.Control || o.Transactional {
		o.Transactional, o.Producer = true, &batch.Producer{ID: producer}
	}
	if o.Control {
		return batch.NewBuilder(o).Add(1, []byte{0, 0, 0, 1}, make([]byte, 6)).Build()
	}

	key, value, _ := strings.Cut(step, "=")
	if value == "" {
		return batch.NewBuilder(o).Add(1, []byte(key), nil).Build()
	}
	return batch.NewBuilder(o).Add(1, []byte(key), []byte(value)).Build()
}

// In these logs of the target, "-" marks what the source no longer has.
func TestKeysThatWouldComeBack(t *testing.T) {
	for log, want := range map[string]int{
		"a=1 b=1":                  0,
		"-a=1 b=1":                 1,
		"-a=1 a=2":                 0,
		"-a=1 -a=2":                1,
		"-a=1 -b=1 c=1":            2,
		"-a=1 a=":                  0,
		"-a=1 -a=":                 0,
		"-a=1 -a= -a=2":            1,
		"-Ta=1 commit":             1,
		"-Ta=1 -abort":             0,
		"-a=1 Ta=2 commit":         0,
		"-a=1 -Ta=2 abort":         1,
		"-a=1 Ta=2 -a=3 commit":    1,
		"-Ta=1 a=2 -commit":        0,
		"-a=1 Ta=2 abort Tb=1 b=2": 1,
	} {
		d := newDeletedKeys()
		for offset, step := range strings.Fields(log) {
			step, cleaned := strings.CutPrefix(step, "-")
			b := keyed(int64(offset), step)
			inSource := b
			if cleaned {
				inSource = nil
			}
			if err := d.add(b, inSource); err != nil {
				t.Fatal(err)
			}
		}

		if len(d.unexplained) != want || (d.err() != nil) != (want > 0) {
			t.Errorf("%s: expected %d keys, found %d: %v", log, want, len(d.unexplained), d.err())
		}
	}
}

func TestAKeyThatWasCleanedOutOfABatch(t *testing.T) {
	whole := batch.NewBuilder(batch.BuilderOptions{BaseOffset: 10}).Add(1, []byte("a"), []byte("1")).Add(1, []byte("b"), []byte("1")).Build()
	cleaned, err := batch.Retain(whole, 5000, func(r batch.Record) bool { return r.OffsetDelta == 0 })
	if err != nil {
		t.Fatal(err)
	}

	d := newDeletedKeys()
	if err := d.add(whole, cleaned); err != nil {
		t.Fatal(err)
	}
	if err := d.err(); err == nil || !strings.Contains(err.Error(), "1 key would come back, the first at offset 11") {
		t.Errorf("expected the key at offset 11, found %v", err)
	}
}

// Compaction takes an empty key for a key, and drops a record without one.
func TestAnEmptyKeyCanComeBackAndAnAbsentOneCannot(t *testing.T) {
	for _, key := range [][]byte{{}, nil} {
		d := newDeletedKeys()
		must(t, d.add(batch.NewBuilder(batch.BuilderOptions{}).Add(1, key, []byte("1")).Build(), nil))

		if err, want := d.err(), key != nil; (err != nil) != want {
			t.Errorf("%#v: expected it to come back: %v, found %v", key, want, err)
		}
	}
}

// withLog is a cluster whose only partition has the steps of keyed.
func withLog(t *testing.T, steps string, code int16) *cursor {
	var records []byte
	for offset, step := range strings.Fields(steps) {
		records = append(records, keyed(int64(offset), step)...)
	}
	end := int64(len(strings.Fields(steps)))

	c := faked(t, "c", kmsg.Fetch, func(req kmsg.Request) kmsg.Response {
		p := kmsg.NewFetchResponseTopicPartition()
		p.ErrorCode, p.HighWatermark, p.LastStableOffset, p.RecordBatches = code, end, end, records
		topic := kmsg.FetchResponseTopic{Topic: "t", TopicID: req.(*kmsg.FetchRequest).Topics[0].TopicID, Partitions: []kmsg.FetchResponseTopicPartition{p}}
		return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{topic}}
	})
	topics, err := c.ListTopics(t.Context())
	must(t, err)
	return &cursor{c, read{log: &log{topic: "t", id: topics["t"].ID}, offset: 1}, 1}
}

// checkAfterADeletion reads on in two logs. Only the target has the first record, with which the comparison has ended.
func checkAfterADeletion(t *testing.T, target, source *cursor) error {
	d := newDeletedKeys()
	must(t, d.add(keyed(0, "a=1"), nil))
	return d.check(t.Context(), target, source)
}

// The remedy for a deleted key is to copy the topic anew, and a change of leader is no reason for that.
func TestALogThatCannotBeReadOnShowsNoDeletedKey(t *testing.T) {
	err := checkAfterADeletion(t, withLog(t, "a=1", 0), withLog(t, "a=1 a=2", kerr.NotLeaderForPartition.Code))
	if !errors.Is(err, kerr.NotLeaderForPartition) || lasts(err) {
		t.Errorf("expected another attempt, found %v", err)
	}
}

// Both logs have the markers that were copied during the comparison, so each is read twice.
func TestAMarkerEndsNoTransactionThatFollowsIt(t *testing.T) {
	for _, c := range []struct {
		target, source string
		deleted        bool
	}{
		{"a=1 Tb=1 commit Ta=2", "a=1 Tb=1 commit Ta=2", true},
		{"a=1 Tb=1 commit Ta=2", "a=1 Tb=1 commit Ta=2 abort", true},
		{"a=1 Tb=1 commit Ta=2", "a=1 Tb=1 commit Ta=2 commit", false},
		{"a=1 Tb=1 abort Ta=2", "a=1 Tb=1 abort Ta=2 commit", false},
	} {
		err := checkAfterADeletion(t, withLog(t, c.target, 0), withLog(t, c.source, 0))
		if (err != nil) != c.deleted || c.deleted && !strings.Contains(err.Error(), "1 key would come back") {
			t.Errorf("%s: expected a deleted key: %t, found %v", c.source, c.deleted, err)
		}
	}
}

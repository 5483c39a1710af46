package faults_test

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
)

func TestAnExpiredRecordIsSafeOnlyBehindOneThatStays(t *testing.T) {
	t.Parallel()
	const (
		young, old, future = 0, 2 * time.Hour, -1000 * time.Hour

		byAge, bySize, byKey = "cleanup.policy=delete", "retention.bytes=100000", "cleanup.policy=compact,delete"
	)
	type ages [][]time.Duration // of each batch's records

	m := smallMigration(t, nil)
	producer := m.client(m.from, kgo.ManualFlushing())

	for _, c := range []struct {
		topic, config string
		log           ages
		next          int64
		safe          bool
	}{
		{"age", byAge, ages{{young}, {old}}, 1, true},
		{"age-future", byAge, ages{{future}, {old}}, 0, false},
		{"size-read", bySize, ages{{young}, {old}}, 1, false},
		{"size-unread", bySize, ages{{young}, {old}}, 0, true},
		{"key-further-on", byKey, ages{{young}, {old}}, 0, false},
		{"key-same-batch", byKey, ages{{young, old}}, 0, false},
		{"key-read", byKey, ages{{old, young}}, 1, true},
	} {
		m.create(c.topic, 1, c.config, "retention.ms=3600000", "message.timestamp.after.max.ms=9223372036854775807")
		for _, records := range c.log {
			for _, age := range records {
				record := &kgo.Record{Topic: c.topic, Key: fmt.Append(nil, age), Value: []byte{}, Timestamp: time.Now().Add(-age)}
				producer.Produce(m.ctx, record, nil)
			}
			must(t, producer.Flush(m.ctx))
		}

		var offsets kadm.Offsets
		offsets.AddOffset(c.topic, 0, c.next, -1)
		must(t, m.source.CommitAllOffsets(m.ctx, c.topic, offsets))

		expected := "the offsets 1 to 1, which are older than retention.ms"
		if c.safe {
			expected = "1 topic cut over"
		}
		out, err := m.mirror(m.ctx, "--cut-over", "--quiet-for=0", "--topics", c.topic)
		if (err == nil) != c.safe || !strings.Contains(out, expected) {
			t.Errorf("%s: expected %q, found %v: %s", c.topic, expected, err, out)
		}
	}
}

// Such records age from their upload, which is long ago if the mirror has run for long.
func TestCopiesWithoutAUsableTimestampAgeFromTheCutOver(t *testing.T) {
	t.Parallel()
	const retention = 10 * time.Second
	limit, undated := fmt.Sprint(retention.Milliseconds()), time.UnixMilli(-1)

	m := smallMigration(t, map[string]string{"log.retention.check.interval.ms": "200"})
	for topic, at := range map[string]time.Time{"undated": undated, "ahead": time.Now().Add(1000 * time.Hour)} {
		m.create(topic, 1, "retention.ms="+limit, "message.timestamp.after.max.ms=9223372036854775807")
		must(t, m.client(m.from).ProduceSync(m.ctx, &kgo.Record{Topic: topic, Timestamp: at}).FirstErr())
	}
	m.mustMirror("--once")

	// A later record in a topic of the target's own tells when the copies are old enough.
	_, err := m.target.CreateTopic(m.ctx, 1, -1, map[string]*string{"retention.ms": &limit}, "own")
	must(t, err)
	must(t, m.client(m.to).ProduceSync(m.ctx, &kgo.Record{Topic: "own", Timestamp: undated}).FirstErr())
	for _, topic := range []string{"undated", "ahead", "own"} {
		m.set(m.target, topic, "thermocline.roll", "1")
	}

	awaitExpiry := func(topics ...string) {
		must(t, faults.Until(m.ctx, "a record has expired", func() error {
			starts, err := m.target.ListStartOffsets(m.ctx, topics...)
			for _, topic := range topics {
				if starts[topic][0].Offset == 1 {
					return nil
				}
			}
			return cmp.Or(err, errors.New("all are still there"))
		}))
	}
	awaitExpiry("own")

	began := time.Now()
	m.mustMirror("--cut-over", "--quiet-for=0")

	awaitExpiry("undated", "ahead")
	if age := time.Since(began); age < retention {
		t.Errorf("expected the copies to stay for %v after the cut-over, found one gone after %v", retention, age)
	}
	awaitExpiry("undated")
	awaitExpiry("ahead")
}

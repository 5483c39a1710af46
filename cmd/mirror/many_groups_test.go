package mirror

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetched counts the bytes of fetch responses.
type fetched struct{ atomic.Int64 }

// OnBrokerRead implements kgo.HookBrokerRead.
func (f *fetched) OnBrokerRead(_ kgo.BrokerMetadata, key int16, bytes int, _, _ time.Duration, _ error) {
	if key == kmsg.Fetch.Int16() {
		f.Add(int64(bytes))
	}
}

func (f *fetched) watch(t *testing.T, c *cluster, opts ...kgo.Opt) *cluster {
	return connect(t, c.raw.OptValue(kgo.SeedBrokers).([]string)[0], append(opts, kgo.WithHooks(f))...)
}

func TestGroupsThatAreRefusedDoNotHaveEachBacklogRead(t *testing.T) {
	t.Parallel()
	const groups, recordBytes = 100, 4000
	hour := time.Hour.Milliseconds()

	// Each record has a batch of its own, and a group that is to read it next.
	for topic, c := range map[string]struct {
		millis, bytes int64
		compacted     bool
		expired       []int
		// The groups from the one offset to the other are refused.
		from, to int64
	}{
		"one-beyond-the-size":     {hour, 98.5 * (recordBytes + 70), false, nil, 0, 0},
		"many-beyond-the-size":    {noLimit, 59.5 * (recordBytes + 70), false, nil, 0, 39},
		"expired-at-the-start":    {hour, 1 << 30, false, []int{0, 1, 2}, 0, 2},
		"expired-in-between":      {hour, 1 << 30, false, []int{90}, 90, 90},
		"expired-among-the-keys":  {hour, noLimit, true, []int{70, 90}, 0, 90},
		"expired-and-beyond-size": {hour, 79.5 * (recordBytes + 70), false, []int{0, 1, 20}, 0, 20},
		"undated":                 {hour, noLimit, false, []int{90}, 0, 90},
		"undated-within-the-size": {hour, 1 << 30, false, nil, -1, -1},
	} {
		t.Run(topic, func(t *testing.T) {
			var read, readHere fetched
			source := read.watch(t, startBroker(t), kgo.ProducerBatchCompression(kgo.NoCompression()))
			target := readHere.watch(t, startBroker(t))

			_, err := source.CreateTopic(t.Context(), 1, 1, map[string]*string{"retention.ms": new("-1")}, topic)
			must(t, err)

			positions, first := map[string]int64{}, kadm.ListedOffset{Offset: -1}
			for i := range groups {
				at := time.Now()
				if slices.Contains(c.expired, i) {
					at = at.Add(-2 * time.Hour)
				} else if strings.HasPrefix(topic, "undated") && i < 90 {
					at = time.UnixMilli(-1)
				} else if first.Offset < 0 {
					first = kadm.ListedOffset{Offset: int64(i), Timestamp: at.UnixMilli()}
				}
				must(t, source.raw.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Timestamp: at, Value: make([]byte, recordBytes)}).FirstErr())
				positions[fmt.Sprint(i)] = int64(i)
			}

			m := newTestMirror(t, source, target, topic, "none")
			r, err := m.run(t.Context(), false, func(r *round) bool { return r.whole })
			must(t, err)

			p := r.pairs[0]
			p.retentionMillis, p.retentionBytes, p.compacted = c.millis, c.bytes, c.compacted
			read.Store(0)
			readHere.Store(0)
			m.checkPositions(t.Context(), &r.survey, p, positions, first)

			if times := (read.Load() + readHere.Load()) / (groups * recordBytes); times > 12 {
				t.Errorf("expected the partition to be read a few times, found %d times", times)
			}

			// Each fetch of the copy may wait for the store, while the clients are stopped.
			readHere.Store(0)
			m.checkAges(t.Context(), p, slices.Sorted(maps.Values(positions)), first)
			if bytes := readHere.Load(); bytes > 0 && !strings.HasPrefix(topic, "undated") {
				t.Errorf("expected the source to tell the age of batches with timestamps, found %d bytes read from the copy", bytes)
			}

			found := fmt.Sprint(r.list)
			for _, name := range slices.Sorted(maps.Keys(positions)) {
				refused := strings.Contains(found, fmt.Sprintf("group %q in %v: it has yet to read", name, p))
				if want := c.from <= positions[name] && positions[name] <= c.to; refused != want {
					t.Errorf("the group at offset %s: expected a refusal to be %v, found %v", name, want, refused)
				}
			}
		})
	}
}

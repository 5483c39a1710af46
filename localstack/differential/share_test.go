//go:build differential

package differential

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareRules are the differences that may be: by reason, then by case and label, what we respond.
var shareRules = map[string]map[string]string{
	"a member whose group is missing, as after a restore, is told to join again, not to give up": {"heartbeats: heartbeat for a group that is not there": "error 25"},
	"Kafka describes what it stored with the last acknowledgement, before that moved the start offset": {
		"lag: offsets while ten are acquired":             "@/0 start 0 lag 20",
		"lag: offsets after 0-1 [1]":                      "@/0 start 2 lag 15",
		"lag: offsets after 2-3 [1]":                      "@/0 start 7 lag 13",
		"lag: offsets at the end":                         "@/0 start 20 lag 0; @/1 start -1 lag -1; @/2 start -1 lag -1",
		"lag: offsets in version 0":                       "@/0 start 20 lag -1",
		"latest: offsets after the first fetch":           "@/0 start 10 lag 0; @/1 start -1 lag -1; @/2 start -1 lag -1",
		"committed: offsets beside an open transaction":   "@/0 start 0 lag 10",
		"committed: offsets at the end":                   "@/0 start 17 lag 0",
		"uncommitted: offsets beside an open transaction": "@/0 start 0 lag 13",
		"uncommitted: offsets at the end":                 "@/0 start 17 lag 0",
		"log-start: offsets before the next fetch":        "@/0 start 15 lag 25",
		"log-start: offsets after that":                   "@/0 start 40 lag 0",
	},
	"a group has a topic, with all its partitions, from the first fetch or alteration, not from the assignment": {
		"heartbeats: offsets of two topics": "nothing",
		"latest: offsets before any fetch":  "nothing",
		"altering: offsets after that":      "@/0 start 5 lag 15; @/1 start -1 lag -1; @/2 start -1 lag -1",
	},
	"Kafka fails inside, with UNKNOWN_SERVER_ERROR": {
		"lag: offsets of partitions that are not there":    "@/-1 start -1 lag -1; @/7 start -1 lag -1",
		"odd-fetches: fetch of an unknown topic id":        "0: error 100",
		"odd-fetches: fetch with an empty group":           "error 42",
		"odd-fetches: fetch for a group that is not there": "nothing",
		"odd-fetches: fetch in an unknown mode":            "error 42",
		"odd-fetches: fetch of a partition twice":          "0: 85-89x1",
	},
	"Kafka delivers from its former state until an acknowledgement fails": {
		"altering: drain after going back":                         "2-19x1",
		"altering: acknowledge closing after going back":           "0: ok",
		"deleting: drain after deleting the offsets":               "0-4x1",
		"deleting: acknowledge closing after deleting the offsets": "0: ok",
	},
	"deleted records are not delivered, though their batch is":                 {"log-start: drain from the middle of a batch": "15-39x1"},
	"a lag is never negative":                                                  {"altering: offsets beyond the end": "@/0 start 50 lag 0"},
	"a member id may be longer than a UUID":                                    {"odd-fetches: fetch with a long member id": "0: 35-39x1"},
	"an added partition is read from its start, as in Kafka 4.4 (KAFKA-20742)": {"added: fetch of the added partition": "3: 0-4x1"},
}

// TestDifferentialShares runs the written cases and random ones on both sides, and compares
// what the responses mean. A random case has 50 of the steps.
func TestDifferentialShares(t *testing.T) {
	seed, steps := number(t, "SEED", uint64(time.Now().UnixNano()%1_000_000)), number(t, "STEPS", 2000)
	t.Logf("DIFFERENTIAL_SEED=%d DIFFERENTIAL_STEPS=%d", seed, steps)
	cases := maps.Clone(shareCases)
	for n := range steps / randomSteps {
		cases[fmt.Sprint("random-", n)] = func(s *script) { randomCase(s, rand.New(rand.NewPCG(seed, n))) }
	}
	compareCases(t, cases, shareRules)
}

// compareCases plays each case on both sides. The rules have the form of shareRules.
func compareCases(t *testing.T, cases map[string]func(*script), rules map[string]map[string]string) {
	kafka, thermocline := startKafka(t, Guard{}), startThermocline(t, Guard{})
	prefix := fmt.Sprintf("s%d-", time.Now().Unix()) // the brokers may have served an earlier run
	var wg sync.WaitGroup
	running := make(chan struct{}, 8) // the cases mostly wait
	for name, play := range sorted(cases) {
		running <- struct{}{}
		wg.Go(func() {
			defer func() { <-running }()
			t.Run(name, func(t *testing.T) {
				compareLines(t, name, rules, playOn(t, kafka, prefix+"k-"+name, play), playOn(t, thermocline, prefix+"t-"+name, play))
			})
		})
	}
	wg.Wait()
}

func playOn(t *testing.T, side *Side, name string, play func(*script)) []observation {
	ctx, cancel := context.WithTimeout(t.Context(), levelPatience)
	defer cancel()
	s := &script{t: t, ctx: ctx, side: NewSide(side.Name, side.Addr), name: name, workers: map[string]*worker{}}
	defer s.side.Close()
	s.create(name)
	s.until("the coordinators are there", func() error {
		if ok, err := s.side.Coordinates(ctx, []string{name}, []string{name}); !ok {
			return fmt.Errorf("not yet (%v)", err)
		}
		return nil
	})
	play(s)
	if trace := os.Getenv("DIFFERENTIAL_TRACE"); trace != "" && strings.Contains(side.Name+" "+name, trace) {
		t.Logf("%s:\n%s", side.Name, transcript(s.lines))
	}
	return s.lines
}

func transcript(lines []observation) string {
	var out strings.Builder
	for _, l := range lines {
		fmt.Fprintf(&out, "%s => %s\n", l.label, l.meaning)
	}
	return out.String()
}

func compareLines(t *testing.T, name string, rules map[string]map[string]string, kafka, thermocline []observation) {
	for i, k := range kafka {
		ours := thermocline[min(i, len(thermocline)-1)]
		allowed := k == ours
		for _, rule := range rules {
			allowed = allowed || k.label == ours.label && rule[name+": "+k.label] == ours.meaning
		}
		if allowed {
			continue
		}
		t.Errorf("%s\n    Kafka       %s\n    Thermocline %s", k.label, k.meaning, ours.meaning)
		if strings.HasPrefix(name, "random-") { // its later steps follow from this one
			t.Fatalf("after:\n%s", transcript(kafka[:i]))
		}
	}
}

const randomSteps = 50

// randomCase has three workers on one partition. Workers always take all there is, so
// both sides have the same state after each step, however they cut their responses.
func randomCase(s *script, rng *rand.Rand) {
	g := &generator{rng: rng}
	s.deliveryLimit = pick[int16](g, 2, 3, 5)
	settings := []string{fmt.Sprint("delivery.count.limit=", s.deliveryLimit), "record.lock.duration.ms=60000", "isolation.level=" + pick(g, "read_committed", "read_uncommitted")}
	s.note("settings", "%v", settings)
	s.begin(settings...)
	s.produce(0, 1)
	s.worker("a").drain("first")
	s.worker("a").ack("first, so that Kafka has a lag", s.worker("a").all(accept)...)
	for range randomSteps {
		name := pick(g, "a", "b", "c")
		w := s.worker(name)
		w.version = pick[int16](g, 1, 2, 2)
		switch step := rng.IntN(20); {
		case step < 3:
			s.produce(0, 1+rng.IntN(12))
			s.note("produce", "up to %d", s.ends[0]-1)
		case step < 4:
			commit := g.one(2)
			s.transact(1 + rng.IntN(4))(commit)
			s.note("transaction", "commit %t, marker %d", commit, s.ends[0]-1)
		case step < 10 || w.epoch == 0:
			limit := atMost(pick[int32](g, 5, 500))
			if w.version == 2 && g.one(2) {
				limit = exactly(pick[int32](g, 3, 7, 500))
			}
			size := pick[int32](g, 1, 4, 500)
			w.drain("by "+name, limit, func(r *kmsg.ShareFetchRequest) { r.BatchSize = size })
		case step < 11:
			w.close("closing " + name)
		case step < 12:
			s.lag()
		default:
			w.randomAcks(g, name)
		}
	}
	s.worker("a").drain("at the end")
}

// randomAcks acknowledges some of what the worker holds, and now and then a range of anybody's.
func (w *worker) randomAcks(g *generator, name string) {
	kinds := []int8{accept, accept, release, release, release, reject, gap}
	if w.version == 2 {
		kinds = append(kinds, renew)
	}
	var batches []acks
	offsets := slices.Sorted(maps.Keys(w.held))
	for len(offsets) > 0 {
		n := 1
		for n < len(offsets) && offsets[n] == offsets[0]+int64(n) && !g.one(6) {
			n++
		}
		b := span(offsets[0], offsets[n-1], pick(g, kinds...))
		for each := g.one(3); each && len(b.AcknowledgeTypes) < n; {
			b.AcknowledgeTypes = append(b.AcknowledgeTypes, pick(g, kinds...))
		}
		if offsets = offsets[n:]; !g.one(4) {
			batches = append(batches, b)
		}
	}
	if batches == nil || g.one(8) {
		offset := g.rng.Int64N(w.ends[0] + 2)
		batches = []acks{span(offset, offset, pick(g, kinds...))}
	}
	label := "by " + name
	for _, b := range batches {
		label += fmt.Sprintf(" %d-%d%v", b.FirstOffset, b.LastOffset, b.AcknowledgeTypes)
		for offset := b.FirstOffset; offset <= b.LastOffset; offset++ {
			if b.AcknowledgeTypes[min(int(offset-b.FirstOffset), len(b.AcknowledgeTypes)-1)] != renew {
				delete(w.held, offset)
			}
		}
	}
	if g.one(2) {
		w.ack(label, batches...)
		return
	}
	w.fetch(label, with(batches...), atMost(0), func(r *kmsg.ShareFetchRequest) { r.MaxWaitMillis = 0 })
}

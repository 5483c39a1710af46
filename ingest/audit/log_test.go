package audit

import (
	"bytes"
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

func linesOf(t *testing.T, path string) (out []line) {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for one := range bytes.Lines(text) {
		var l line
		if err := json.Unmarshal(one, &l); err != nil || len(one) > 4<<10 {
			t.Fatalf("%d bytes, %v", len(one), err)
		}
		out = append(out, l)
	}
	return out
}

// TestAFloodHidesNothing: not the flooder's changes, nor the refusals of others.
func TestAFloodHidesNothing(t *testing.T) {
	l, now := New(filepath.Join(t.TempDir(), "log"), nil), time.Now()
	l.now = func() time.Time { return now }
	forged := strings.Repeat("\"}\n{\"principal\":\"User:bob", 1000)
	for i := range 1000 {
		l.Record(Event{Principal: "User:eve", Client: forged, Resource: fmt.Sprint(i / 2), Outcome: Denied})
	}
	change, other, later := Event{Principal: "User:eve", Outcome: Done}, Event{Principal: "User:bob", Outcome: Denied}, Event{Principal: "User:eve", Outcome: Denied}
	l.Record(change, change, other)
	now = now.Add(time.Minute)
	l.Record(later)
	var events []Event
	omitted := 0
	for _, line := range linesOf(t, l.path) {
		events, omitted = append(events, line.Event), omitted+line.Omitted
	}
	if omitted != 1000-linesOfOne || !slices.Equal(events[linesOfOne:], []Event{change, change, other, later}) {
		t.Errorf("%d omitted, then %v", omitted, events[linesOfOne:])
	}
}

func TestFilesAreBounded(t *testing.T) {
	l := New(filepath.Join(t.TempDir(), "log"), nil)
	l.full = 1
	for i := range 20 {
		l.Record(Event{Resource: fmt.Sprint(i)})
	}
	files, _ := filepath.Glob(l.path + "*")
	if info, err := os.Stat(l.path); err != nil || info.Mode() != 0o600 || len(files) != filesKept+1 {
		t.Fatalf("%v, %v, %v", files, info, err)
	}
	for age, name := range files {
		if got := linesOf(t, name)[0].Resource; got != fmt.Sprint(19-age) {
			t.Errorf("%s has event %s", name, got)
		}
	}
}

func TestWhatCannotBeWrittenIsNotLost(t *testing.T) {
	var log bytes.Buffer
	l := New(filepath.Join(t.TempDir(), "missing", "log"), slog.New(slog.NewTextHandler(&log, nil)))
	if l.Record(Event{Principal: "User:eve", Outcome: Done}); l.Check() == nil || !strings.Contains(log.String(), "User:eve") {
		t.Errorf("the broker's log: %s", &log)
	}
}

func TestAFloodOfChangesErasesNoHistory(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	l := New(path, slog.New(slog.DiscardHandler))
	l.full = shareBytes + 1<<20
	l.Record(Event{Principal: "User:eve", Action: "before", Outcome: Done})
	flood := slices.Repeat([]Event{{Principal: "User:eve", Detail: strings.Repeat("x", detailBytes), Outcome: Done}}, 400)
	for range 4 {
		l.Record(flood...)
	}
	l.Record(Event{Principal: "User:eve", Action: "after", Outcome: Done})
	l.Record(Event{Principal: "User:bob", Action: "beside", Outcome: Done})
	for action, file := range map[string]string{"before": path, "beside": path, "after": path + excessSuffix} {
		if text, err := os.ReadFile(file); !strings.Contains(string(text), action) {
			t.Errorf("%s lacks the event %q: %v", file, action, err)
		}
	}
}

func TestADiskThatHangsHoldsNobodyUp(t *testing.T) {
	t.Parallel()
	var said strings.Builder
	l := New(os.DevNull, slog.New(slog.NewTextHandler(&said, nil)))
	l.writing.Lock() // as by an open that does not return
	defer l.writing.Unlock()
	var all sync.WaitGroup
	for range 2 * writesMax {
		all.Go(func() { l.Record(Event{Action: "CreateTopics", Outcome: Done}) })
	}
	all.Wait()
	if n := strings.Count(said.String(), "CreateTopics"); n != 2*writesMax {
		t.Errorf("the broker's log has %d of %d events", n, 2*writesMax)
	}
}

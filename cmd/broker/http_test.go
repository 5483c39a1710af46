package broker

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"regexp"
	"testing"
)

func get(t *testing.T, a *Admin, path string) (int, string) {
	t.Helper()
	resp, err := http.Get("http://" + a.Addr() + path)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(body)
}

// /status speaks of brokers by their numbers, in keys of one style, and has no
// number that a reader of JSON would round; "/" tells of each path.
func TestStatusNamesBrokers(t *testing.T) {
	t.Parallel()
	brokers := startBrokers(t, 3)
	admin, err := StartAdmin("127.0.0.1:0", nil, brokers[0].Ready, func() any { return brokers[0].Status() })
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close(context.Background())
	admin.Export(brokers[0])
	admin.Page("/tiering", func() any { return brokers[0].observed.Tiering() })
	code, index := get(t, admin, "/")
	if code != http.StatusOK {
		t.Fatalf("/: %d", code)
	}
	for _, path := range regexp.MustCompile(`(?m)^/\S+`).FindAllString(index, -1) {
		if code, _ := get(t, admin, path); code != http.StatusOK {
			t.Errorf("%s is named on /, and answers %d", path, code)
		}
	}
	_, body := get(t, admin, "/status")
	var all map[string]any
	if err := json.Unmarshal([]byte(body), &all); err != nil {
		t.Fatal(err)
	}
	snake := regexp.MustCompile(`^[a-z]+(_[a-z]+)*$`)
	// The first release's keys stand beside today's, as they were.
	older := regexp.MustCompile(`^(Used|Max|Disk|Budget|Shard|Replica|Term|Ready|Role|Applied|Commit|HW|(First|Last|Snapshot)Index|SnapshotFile|` +
		`(Log|Cache|Inflight|Uncommitted)Bytes|WorstUsage|Peers|Draining|CacheHits|CacheMiss|Failed)$`)
	var walk func(any)
	walk = func(v any) {
		switch v := v.(type) {
		case map[string]any:
			for k, e := range v {
				if older.MatchString(k) {
					continue
				}
				if !snake.MatchString(k) {
					t.Errorf("key %s: expected words in lower case", k)
				}
				walk(e)
			}
		case []any:
			for _, e := range v {
				walk(e)
			}
		case float64:
			if math.Abs(v) >= 1<<53 {
				t.Errorf("%v: expected a string, since numbers of more than 53 bits are rounded", v)
			}
		}
	}
	walk(all)
	until(t, func() error {
		st := brokers[0].Status()
		if len(st.Shards) != 3 || len(st.Brokers) != 3 {
			return fmt.Errorf("%d shards and %d brokers", len(st.Shards), len(st.Brokers))
		}
		for _, s := range st.Shards {
			if s.Leader < 1 || s.Leader > 3 || len(s.Voters) != 3 || s.Voters[0].Broker < 1 || s.Voters[0].Replica == "" {
				return fmt.Errorf("shard %d: leader %d, voters %+v", s.Shard, s.Leader, s.Voters)
			}
		}
		return nil
	})
}

package broker

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"thermocline/metadata"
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
	brokers := startBrokers(t, 3)
	admin, err := StartAdmin("127.0.0.1:0", nil, brokers[0].Ready, func() any { return brokers[0].Status() })
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close(context.Background())
	if err := admin.Export(brokers[0]); err != nil {
		t.Fatal(err)
	}
	admin.Page("/tiering", func() any { return brokers[0].Tiering() })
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
	var walk func(any)
	walk = func(v any) {
		switch v := v.(type) {
		case map[string]any:
			for k, e := range v {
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

// A shard that has lost a majority of its data directories is named, with what that
// means for what is in the object store.
func TestLostMajorityIsNamed(t *testing.T) {
	row := &metadata.Shard{ID: 7, Replicas: []metadata.Replica{{ID: 11, Broker: 1}, {ID: 12, Broker: 2}, {ID: 13, Broker: 3}}}
	brokers := []*metadata.Broker{{ID: 1, Replica: 11, Alive: true}, {ID: 2, Replica: 22, Alive: true}, {ID: 3, Replica: 13}}
	c := metadata.NewCluster(metadata.ClusterInfo{}, brokers, []*metadata.Shard{row}, nil)
	if err := lostMajority(c, row); err != nil {
		t.Errorf("one of three is lost, another one away: expected nothing, found %v", err)
	}
	brokers[2].Replica = 33
	err := lostMajority(c, row)
	if err == nil || !strings.Contains(err.Error(), "shard 7 has lost") || !strings.Contains(err.Error(), "brokers 2, 3 had") || !strings.Contains(err.Error(), "`thermocline restore` brings the cluster back") {
		t.Errorf("two of three are lost: found %v", err)
	}
	var log lockedBuffer
	n := changeLog{b: &Broker{id: 1, log: slog.New(slog.NewTextHandler(&log, nil))}}
	n.tell(c, nil)
	n.tell(c, nil)
	if got := strings.Count(log.String(), "cannot be led any more"); got != 1 {
		t.Errorf("expected one line on the shard, found %d:\n%s", got, log.String())
	}
}

// The log names brokers that come and go, and what this one leads, once each.
func TestNewsOfBrokersAndLeaders(t *testing.T) {
	var log lockedBuffer
	n := changeLog{b: &Broker{id: 1, log: slog.New(slog.NewTextHandler(&log, nil))}}
	cluster := func(alive ...bool) *metadata.Cluster {
		var list []*metadata.Broker
		for i, a := range alive {
			list = append(list, &metadata.Broker{ID: metadata.BrokerID(i + 1), Alive: a})
		}
		return metadata.NewCluster(metadata.ClusterInfo{}, list, nil, nil)
	}
	n.tell(cluster(true, true, true), nil)
	n.tell(cluster(true, false, true), []string{"2", "3"})
	n.tell(cluster(true, false, true), []string{"2", "3"})
	n.tell(cluster(true, true, true), []string{"2"})
	for line, times := range map[string]int{
		`msg="another broker is gone`: 1, "other=2": 3, "other=3": 1, "other=1": 0, "shards=2,3": 1, "shards=2\n": 1,
	} {
		if got := strings.Count(log.String(), line); got != times {
			t.Errorf("%q: expected %d times, found %d in\n%s", line, times, got, log.String())
		}
	}
}

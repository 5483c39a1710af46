package txn

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// situations are the states that a transactional id can be in, with a producer whose
// epoch has risen by a request of his, and how each came about.
var situations = []struct {
	name string
	make func(r *rig, p producer)
}{
	{"Empty", func(*rig, producer) {}},
	{"Ongoing", func(r *rig, p producer) { r.add("t", p, 1) }},
	{"PrepareCommit, v1", func(r *rig, p producer) { r.add("t", p, 1); r.end(4, "t", p, true) }},
	{"PrepareAbort, v1", func(r *rig, p producer) { r.add("t", p, 1); r.end(4, "t", p, false) }},
	{"PrepareCommit, v2", func(r *rig, p producer) { r.add("t", p, 1); r.end(5, "t", p, true) }},
	{"PrepareAbort, v2", func(r *rig, p producer) { r.add("t", p, 1); r.end(5, "t", p, false) }},
	{"PrepareAbort, too old", func(r *rig, p producer) { r.add("t", p, 1); r.pass(70_001) }},
	{"CompleteCommit, v1", func(r *rig, p producer) { r.add("t", p, 1); r.end(4, "t", p, true); r.tell() }},
	{"CompleteAbort, v1", func(r *rig, p producer) { r.add("t", p, 1); r.end(4, "t", p, false); r.tell() }},
	{"CompleteCommit, v2", func(r *rig, p producer) { r.add("t", p, 1); r.end(5, "t", p, true); r.tell() }},
	{"CompleteAbort, v2", func(r *rig, p producer) { r.add("t", p, 1); r.end(5, "t", p, false); r.tell() }},
	{"CompleteAbort, too old", func(r *rig, p producer) { r.add("t", p, 1); r.pass(70_001); r.tell() }},
}

// requests are what can come, from the present producer, the former one or a stranger.
var requests = []struct {
	name string
	call func(now, former producer) Call
}{
	{"begin anew", func(now, former producer) Call { return Call{Request: initRequest("t", nobody)} }},
	{"begin as the present", func(now, former producer) Call { return Call{Request: initRequest("t", now)} }},
	{"begin as the former", func(now, former producer) Call { return Call{Request: initRequest("t", former)} }},
	{"begin as another", func(now, former producer) Call { return Call{Request: initRequest("t", producer{7, 7})} }},
	{"join", func(now, former producer) Call { return Call{Join: joinOf("t", now, true, 1, 2)} }},
	{"join as the former", func(now, former producer) Call { return Call{Join: joinOf("t", former, true, 1, 2)} }},
	{"verify", func(now, former producer) Call { return Call{Join: joinOf("t", now, false, 1, 2)} }},
	{"commit, v1", func(now, former producer) Call { return Call{Request: endRequest(4, "t", now, true)} }},
	{"abort, v1", func(now, former producer) Call { return Call{Request: endRequest(4, "t", now, false)} }},
	{"commit as the former, v1", func(now, former producer) Call { return Call{Request: endRequest(4, "t", former, true)} }},
	{"commit, v2", func(now, former producer) Call { return Call{Request: endRequest(5, "t", now, true)} }},
	{"abort, v2", func(now, former producer) Call { return Call{Request: endRequest(5, "t", now, false)} }},
	{"commit as the former, v2", func(now, former producer) Call { return Call{Request: endRequest(5, "t", former, true)} }},
	{"abort as the former, v2", func(now, former producer) Call { return Call{Request: endRequest(5, "t", former, false)} }},
	{"commit as another, v2", func(now, former producer) Call { return Call{Request: endRequest(5, "t", producer{7, 7}, true)} }},
}

// TestAnswers shows every request in every situation: the answer, whether it had to wait
// for participants to be told, and what the transactional id is like afterwards. The
// table is meant to be read: testdata/answers.txt. A new leader in between changes nothing.
func TestAnswers(t *testing.T) {
	var out strings.Builder
	for _, s := range situations {
		fmt.Fprintf(&out, "%s\n", s.name)
		for _, q := range requests {
			row := rowOf(t, s.make, q.call, false)
			if again := rowOf(t, s.make, q.call, true); again != row {
				t.Errorf("%s, %s: %s; with a new leader: %s", s.name, q.name, row, again)
			}
			fmt.Fprintf(&out, "  %-26s %s\n", q.name, row)
		}
	}
	file := filepath.Join("testdata", "answers.txt")
	if *update {
		if err := os.WriteFile(file, []byte(out.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	wanted := strings.Split(string(want), "\n")
	for i, line := range strings.Split(out.String(), "\n") {
		if i >= len(wanted) || line != wanted[i] {
			t.Fatalf("line %d of the table is\n%s\nexpected\n%s", i+1, line, wanted[min(i, len(wanted)-1)])
		}
	}
}

func rowOf(t *testing.T, situation func(*rig, producer), call func(now, former producer) Call, reload bool) string {
	r := newRig(t)
	first := r.init("t", nobody)
	before := r.init("t", first)
	situation(r, before)
	if reload {
		r.reload()
	}
	a := r.c.accounts.byID["t"]
	present, former := a.producer, a.former
	got := r.ask(call(present, former))
	waited := ""
	for range 3 {
		if got.n == 0 {
			waited = " after a wait"
			r.tell()
		}
	}
	r.answered(got)
	who := fmt.Sprintf("epoch %+d", a.producer.epoch-present.epoch)
	if a.producer.id != present.id {
		who = "a new id"
	}
	return fmt.Sprintf("%-62s %s, %s, transaction %d", verdict(got)+waited, stateNames[a.state], who, a.number)
}

// verdict is what an answer says, in short.
func verdict(a *answer) string {
	var (
		p   producer
		err error
	)
	switch a.resp.(type) {
	case *kmsg.InitProducerIDResponse:
		p, err = a.init()
	case *kmsg.EndTxnResponse:
		p, err = a.end()
	default:
		return joinVerdict(a.joined)
	}
	if err != nil {
		return err.(*kerr.Error).Message
	}
	return fmt.Sprintf("ok, epoch %d", p.epoch)
}

func joinVerdict(j Joined) string {
	var refused []string
	for _, err := range append([]*kerr.Error{j.Err}, j.Partitions...) {
		if err != nil {
			refused = append(refused, err.Message)
		}
	}
	if refused == nil {
		return "joined"
	}
	return strings.Join(refused, " ")
}

package survey

import (
	"strings"
	"testing"
)

func TestAnOldCopyIsAFinding(t *testing.T) {
	fresh, old := &Copy{URL: "u", Checkpoint: 9, Age: 70}, &Copy{URL: "u", Checkpoint: 9, Age: 700, Failure: "denied"}
	never, restarted := &Copy{URL: "u", Age: 700, Failure: "it has no checkpoint"}, &Copy{URL: "u", Age: 1, Failure: "not read yet"}

	for _, c := range []struct {
		a, b *Copy
		want string
	}{
		{nil, nil, ""},
		{old, fresh, ""},
		{fresh, never, ""},
		{restarted, old, "it cannot be read now: denied"},
		{restarted, never, "it has no checkpoint"},
	} {
		for _, seen := range []*Copy{newerCopy(c.a, c.b), newerCopy(c.b, c.a)} {
			cluster := &Cluster{Restore: Restore{Copy: seen}}
			cluster.judgeCopy()

			found := len(cluster.Findings) > 0
			if found != (c.want != "") || found && !strings.Contains(seen.Summary(), c.want) {
				t.Errorf("%+v and %+v: expected a finding with %q, found %+v", c.a, c.b, c.want, cluster.Findings)
			}
		}
	}
}

func TestAHandoverThatCannotBeReadIsNamed(t *testing.T) {
	c := &Cluster{}
	c.Restore.Handover = &Handover{Unreadable: "the handover is damaged", Remedy: "Write it anew."}

	if !c.judgeHandover() || len(c.Findings) != 1 {
		t.Fatalf("expected it as the only finding, found %v", c.Findings)
	}
	if expected := (Finding{Critical, "store", "This site takes no writes, since it may have been replaced: the handover is damaged.", "Write it anew."}); c.Findings[0] != expected {
		t.Errorf("expected %v, found %v", expected, c.Findings[0])
	}
}

func TestAFreshCopyThatCannotDeleteIsAFinding(t *testing.T) {
	var cluster Cluster
	cluster.Restore.Copy = &Copy{URL: "u", Checkpoint: 9, Age: 70, Unswept: 3600}
	cluster.judgeCopy()

	if len(cluster.Findings) != 1 || !strings.Contains(cluster.Findings[0].What, "keeps erased records") {
		t.Errorf("expected a finding about erased records, found %+v", cluster.Findings)
	}
}

func TestACancellationThatTheStoreLacksIsAFinding(t *testing.T) {
	var c Cluster
	c.Restore.Handover = &Handover{Cancelled: true}

	if replaced := c.judgeHandover(); replaced || len(c.Findings) != 1 || !strings.Contains(c.Findings[0].What, "take no writes until") {
		t.Errorf("expected a finding of closed shards, at a site that was not replaced, found %+v", c.Findings)
	}
}

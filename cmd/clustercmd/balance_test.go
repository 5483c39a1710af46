package clustercmd

import (
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata/controller"
)

// balanceOutput runs the command against a cluster that gives one report before the request, and another after it.
func balanceOutput(t *testing.T, before, after controller.Report) string {
	t.Helper()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()

	report := before
	cluster.ControlKey(kmsg.IncrementalAlterConfigs.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		report = after
		report.Answered = "this request"
		return r.ResponseKind(), nil, true
	})
	cluster.ControlKey(kmsg.ListPartitionReassignments.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		encoded, err := json.Marshal(report)
		response := r.ResponseKind().(*kmsg.ListPartitionReassignmentsResponse)
		response.UnknownTags.Set(controller.ReportTag, encoded)
		return response, err, true
	})

	var out strings.Builder
	cmd := Command()
	cmd.SetOut(&out)
	cmd.SetErr(io.Discard)
	cmd.SetArgs([]string{"balance", "--bootstrap-server", cluster.ListenAddrs()[0]})
	if err := cmd.ExecuteContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

func TestOnlyTheLoadsTellThatNothingNeedsToMove(t *testing.T) {
	const balanced = "The cluster is balanced.\n"

	for name, c := range map[string]struct {
		after controller.Report
		want  string
	}{
		"the loads are even":         {controller.Report{LoadsKnown: true, Unmoved: true}, "Nothing needs to move.\n" + balanced},
		"busy partitions have moved": {controller.Report{LoadsKnown: true}, balanced},
		"the loads are unknown":      {controller.Report{Unmoved: true}, balanced},
	} {
		if said := balanceOutput(t, controller.Report{}, c.after); said != c.want {
			t.Errorf("%s: expected %q, found %q", name, c.want, said)
		}
	}
}

func TestAWaitEndsWhenItsRightIsWithdrawn(t *testing.T) {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()

	var code int16
	cluster.ControlKey(kmsg.IncrementalAlterConfigs.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		code = kerr.ClusterAuthorizationFailed.Code
		return r.ResponseKind(), nil, true
	})
	cluster.ControlKey(kmsg.ListPartitionReassignments.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		response := r.ResponseKind().(*kmsg.ListPartitionReassignmentsResponse)
		response.ErrorCode = code
		response.UnknownTags.Set(controller.ReportTag, []byte("{}"))
		return response, nil, true
	})

	cmd := Command()
	cmd.SetOut(io.Discard)
	cmd.SetErr(io.Discard)
	cmd.SetArgs([]string{"balance", "--bootstrap-server", cluster.ListenAddrs()[0]})
	if err := cmd.ExecuteContext(t.Context()); err == nil || !strings.Contains(err.Error(), "needs Describe") {
		t.Errorf("expected an error that names the right, found %v", err)
	}
}

// Each request decides anew, so it may carry them out.
func TestABalanceShowsTheMovesThatTheLastOneSkipped(t *testing.T) {
	before := controller.Report{Skipped: []controller.Flow{{From: 1, To: 2, Partitions: 3}}}

	if said := balanceOutput(t, before, controller.Report{LoadsKnown: true}); !strings.Contains(said, "planned") {
		t.Errorf("expected a planned move, found %q", said)
	}
}

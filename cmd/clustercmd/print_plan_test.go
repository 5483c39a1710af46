package clustercmd

import (
	"strings"
	"testing"

	"thermocline/metadata/controller"
)

func TestAPlanIsEmptyOnceItsMovesAreDone(t *testing.T) {
	for left, empty := range map[controller.Flow]bool{{}: true, {Partitions: 1}: false, {Slots: 1}: false} {
		var out strings.Builder
		if err := printPlan(&out, &controller.Report{Moving: []controller.Flow{left}}); err != nil {
			t.Fatal(err)
		}

		if strings.Contains(out.String(), "Nothing needs to move") != empty {
			t.Errorf("%+v: expected an empty plan: %v, found %q", left, empty, out.String())
		}
	}
}

func TestAPlanIsNotEmptyWhileAReplicaIsCopied(t *testing.T) {
	var out strings.Builder
	if err := printPlan(&out, &controller.Report{Shards: []controller.ShardReport{{Joining: 4}}}); err != nil {
		t.Fatal(err)
	}

	if !strings.HasPrefix(out.String(), "Replicas are moving") {
		t.Errorf("expected the move, found %q", out.String())
	}
}

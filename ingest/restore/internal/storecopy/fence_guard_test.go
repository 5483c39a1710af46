package storecopy

import (
	"errors"
	"testing"
	"testing/synctest"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// The copy may have been promoted. Then this store has the only instance of its last records.
func TestNoRecordIsDeletedWhileTheCopysHandoverCannotBeRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, own, copied := t.Context(), memory.New(memory.Options{}), memory.New(memory.Options{})
		segment := format.ObjectKey(cluster, format.Name{Kind: format.KindSegment, Shard: 1, Term: 2, Number: 5, Random: 1}.Key())
		must(t, WriteJSON(ctx, own, format.MarkerKey, "a marker"))
		must(t, WriteJSON(ctx, own, segment, "records"))
		putHandover(t, copied, `{"v":`)

		if _, err := runFence(t, own, copied).Guard(own).Delete(ctx, []string{segment}); !errors.Is(err, object.ErrUnavailable) {
			t.Errorf("expected a refusal, found %v", err)
		}
		_, err := own.Head(ctx, segment)
		must(t, err)
	})
}

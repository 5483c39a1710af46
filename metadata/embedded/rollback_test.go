package embedded_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"thermocline/metadata/embedded"
)

// A member from an older copy and one that was away are a majority without an acknowledged row.
// They wait for the third.
func TestRolledBackMemberElectsNobody(t *testing.T) {
	t.Parallel()
	ctx := bounded(t)
	c := newTrio(t)
	all := c.startAll(ctx, t)
	closeServer(t, all[1])
	closeServer(t, all[0])
	dir, older := c.member(0).DataDir, filepath.Join(t.TempDir(), "older")
	if err := os.CopyFS(older, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	all[0] = start(ctx, t, c.member(0))
	put(ctx, t, all[2], "topic", "acknowledged by 1 and 3")
	id, index := all[2].Committed()
	closeServer(t, all[0])
	closeServer(t, all[2])
	for _, err := range []error{os.RemoveAll(dir), os.Rename(older, dir)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	committed := func(_ context.Context, cluster string, _ []string) uint64 {
		return map[string]uint64{id: index}[cluster]
	}
	if !embedded.Lacks(ctx, dir, committed) || embedded.Lacks(ctx, c.member(2).DataDir, committed) {
		t.Error("expected the older copy to lack entries, and the third member not to")
	}
	for i := range all {
		member := c.member(i)
		member.Committed = committed
		if all[i] = start(ctx, t, member); i < 2 {
			waiting(ctx, t, all[i], "lacks entries that were committed")
		}
	}
	for i, s := range all {
		if err := s.WaitReady(ctx); err != nil {
			t.Fatal(err)
		}
		if get(ctx, t, s, "topic") == "" || s.Behind() != nil {
			t.Errorf("member %d: an acknowledged row is lost, or it is still behind: %v", i+1, s.Behind())
		}
	}
	serves(ctx, t, all...)
}

// The recovery of an earlier release forms the cluster again, and leaves in the store what the lost members have said.
func TestLostMembersDoNotHoldBackAReformedOne(t *testing.T) {
	ctx := bounded(t)
	c := newTrio(t)
	all := c.startAll(ctx, t)
	lost := all[0].MemberID()
	for _, s := range all {
		closeServer(t, s)
	}
	committed := func(_ context.Context, _ string, removed []string) uint64 {
		if slices.Contains(removed, lost) {
			return 0
		}
		return 1000
	}
	survivor := c.member(2)
	if !embedded.Lacks(ctx, survivor.DataDir, committed) {
		t.Error("expected the word of a member to count")
	}
	reformed, err := embedded.Reform(ctx, survivor.Name, survivor.DataDir, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(reformed.Keep(), reformed.Close()); err != nil {
		t.Fatal(err)
	}
	survivor.Committed = committed
	serves(ctx, t, start(ctx, t, survivor))
}

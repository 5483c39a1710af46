package embedded_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"thermocline/metadata/embedded"
)

// term is the Raft term that a member is in.
func term(ctx context.Context, t *testing.T, s *embedded.Server) uint64 {
	t.Helper()
	return answered(ctx, t, func(ctx context.Context) (*clientv3.StatusResponse, error) { return s.Client().Status(ctx, "") }).RaftTerm
}

// outlivedByThird returns a stopped cluster in which the first two members were put back from older
// copies. Only the third has the last 30 changes, and no entry of it has a term above lastTerm.
func outlivedByThird(ctx context.Context, t *testing.T) (_ *trio, lastTerm uint64) {
	t.Helper()
	c := newTrio(t)
	serves(ctx, t, c.startAll(ctx, t)...)

	copies := t.TempDir()
	for i := range 2 {
		if err := os.CopyFS(filepath.Join(copies, fmt.Sprint(i)), os.DirFS(c.member(i).DataDir)); err != nil {
			t.Fatal(err)
		}
	}

	all := c.startAll(ctx, t)
	for i := range 30 {
		put(ctx, t, all[2], "topic", fmt.Sprint(i))
	}
	lastTerm = term(ctx, t, all[2]) + 1 // it may hand the leadership over when it closes
	serves(ctx, t, all[2], all[1], all[0])

	for i := range 2 {
		dir := c.member(i).DataDir
		if err := errors.Join(os.RemoveAll(dir), os.Rename(filepath.Join(copies, fmt.Sprint(i)), dir)); err != nil {
			t.Fatal(err)
		}
	}
	return c, lastTerm
}

// Two members from older copies have gone on without the third, whose committed entries differ from
// theirs. Raft can never repair that log.
func TestAMemberWithAnotherHistoryJoinsAgain(t *testing.T) {
	t.Parallel()
	ctx := bounded(t)
	c, lastTerm := outlivedByThird(ctx, t)

	pair := []*embedded.Server{start(ctx, t, c.member(0)), start(ctx, t, c.member(1))}
	if err := errors.Join(pair[0].WaitReady(ctx), pair[1].WaitReady(ctx)); err != nil {
		t.Fatal(err)
	}
	for i := 0; term(ctx, t, pair[0]) <= lastTerm; i = 1 - i {
		other, err := strconv.ParseUint(pair[1-i].MemberID(), 16, 64)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = pair[i].Client().MoveLeader(ctx, other) // only the leader does it
	}
	for i := range 60 {
		put(ctx, t, pair[0], "later", fmt.Sprint(i))
	}

	third := start(ctx, t, c.member(2))
	if err := third.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	if got := get(ctx, t, third, "later"); got != "59" {
		t.Errorf("expected the majority's row 59, found %q", got)
	}
	if _, err := os.Stat(filepath.Join(c.member(2).DataDir, "member.diverged", "wal")); err != nil {
		t.Errorf("expected its former log to be kept: %v", err)
	}
	serves(ctx, t, third, pair[0], pair[1])
}

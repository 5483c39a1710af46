package embedded_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/goleak"

	"thermocline/localstack/ports"
	"thermocline/metadata"
	"thermocline/metadata/embedded"
	"thermocline/metadata/etcd"
)

// noLeaks checks goroutines at the test's end. Members of three leave idle
// connections of etcd's own behind in one process, so it is for lone ones.
func noLeaks(t *testing.T) {
	t.Helper()
	before := goleak.IgnoreCurrent()
	t.Cleanup(func() { goleak.VerifyNone(t, before) })
}

// patience bounds each test: far beyond what a loaded machine takes for the dozens
// of members that some start one after the other.
const patience = 5 * time.Minute

func bounded(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

// answered asks a member until it answers. Inside of its process nobody else asks
// again when the members change their leader, as they do when one of them closes.
func answered[T any](ctx context.Context, t *testing.T, ask func(context.Context) (T, error)) T {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		v, err := ask(ctx)
		if err == nil {
			return v
		}
		select {
		case <-ctx.Done():
			t.Fatal(err)
		case <-tick.C:
		}
	}
}

// put writes a row through a member.
func put(ctx context.Context, t *testing.T, s *embedded.Server, key, value string) {
	t.Helper()
	answered(ctx, t, func(ctx context.Context) (*clientv3.PutResponse, error) { return s.Client().Put(ctx, key, value) })
}

// get reads a row through a member; "" is none.
func get(ctx context.Context, t *testing.T, s *embedded.Server, key string) string {
	t.Helper()
	r := answered(ctx, t, func(ctx context.Context) (*clientv3.GetResponse, error) { return s.Client().Get(ctx, key) })
	if len(r.Kvs) == 0 {
		return ""
	}
	return string(r.Kvs[0].Value)
}

// members lists whom a member knows.
func members(ctx context.Context, t *testing.T, s *embedded.Server) []*pb.Member {
	t.Helper()
	return answered(ctx, t, func(ctx context.Context) (*clientv3.MemberListResponse, error) { return s.Client().MemberList(ctx) }).Members
}

func start(ctx context.Context, t *testing.T, c embedded.Config) *embedded.Server {
	t.Helper()
	s, err := embedded.Start(ctx, c)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func closeServer(t *testing.T, s *embedded.Server) {
	t.Helper()
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

// A lone member is ready at once, keeps its data over a restart, and does not
// let a second one into its directory.
func TestLoneMember(t *testing.T) {
	noLeaks(t)
	ctx := bounded(t)
	dir := filepath.Join(t.TempDir(), "etcd")
	began := time.Now()
	s := start(ctx, t, embedded.Config{DataDir: dir, ClientAddr: "127.0.0.1:0"})
	if err := s.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	t.Logf("ready after %v", time.Since(began))
	if _, err := s.Client().Put(ctx, "k", "in-process"); err != nil {
		t.Fatal(err)
	}
	t.Logf("first put after %v", time.Since(began))
	if _, err := embedded.Start(ctx, embedded.Config{DataDir: dir}); !errors.Is(err, embedded.ErrLocked) {
		t.Fatalf("second member on one directory: expected ErrLocked, found %v", err)
	}
	outside, err := clientv3.New(clientv3.Config{Endpoints: []string{s.Endpoint()}})
	if err != nil {
		t.Fatal(err)
	}
	got, err := outside.Get(ctx, "k")
	if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "in-process" {
		t.Fatalf("get through the endpoint: expected in-process, found %v, %v", got, err)
	}
	if err := outside.Close(); err != nil {
		t.Fatal(err)
	}
	began = time.Now()
	closeServer(t, s)
	t.Logf("closed after %v", time.Since(began))

	s = start(ctx, t, embedded.Config{DataDir: dir})
	defer closeServer(t, s)
	if err := s.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	got, err = s.Client().Get(ctx, "k")
	if err != nil || len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "in-process" {
		t.Fatalf("get after restart: expected in-process, found %v, %v", got, err)
	}
	if s.Endpoint() != "" {
		t.Fatalf("endpoint without a client address: expected none, found %q", s.Endpoint())
	}
}

// childDir, when set, makes this binary the process that TestKilled kills.
const childDir = "THERMOCLINE_TEST_ETCD_DIR"

func TestMain(m *testing.M) {
	if dir := os.Getenv(childDir); dir != "" {
		if err := writeForEver(dir); err != nil {
			fmt.Fprintln(os.Stderr, err)
		}
		os.Exit(1)
	}
	if c := os.Getenv(childMember); c != "" {
		fmt.Fprintln(os.Stderr, runMember(c))
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// writeForEver counts up in one row and prints each number once it is acked.
func writeForEver(dir string) error {
	ctx := context.Background()
	s, err := embedded.Start(ctx, embedded.Config{DataDir: dir})
	if err != nil {
		return err
	}
	if err := s.WaitReady(ctx); err != nil {
		return err
	}
	for n := 0; ; n++ {
		if _, err := s.Client().Put(ctx, "n", strconv.Itoa(n)); err != nil {
			return err
		}
		fmt.Println(n)
	}
}

// After kill -9 everything that was acked is there, and the lock is free.
func TestKilled(t *testing.T) {
	ctx := bounded(t)
	dir := filepath.Join(t.TempDir(), "etcd")
	child := exec.CommandContext(ctx, os.Args[0], "-test.run=^$")
	child.Env = append(os.Environ(), childDir+"="+dir)
	child.Stderr = os.Stderr
	out, err := child.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	acked := -1
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if acked, err = strconv.Atoi(lines.Text()); err != nil {
			t.Fatal(err)
		}
		if acked == 100 {
			if err := child.Process.Kill(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := child.Wait(); err == nil || acked < 100 {
		t.Fatalf("child: expected it killed after 100 numbers, found %d, %v", acked, err)
	}
	s := start(ctx, t, embedded.Config{DataDir: dir})
	defer closeServer(t, s)
	if err := s.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	got, err := s.Client().Get(ctx, "n")
	if err != nil || len(got.Kvs) != 1 {
		t.Fatalf("get after kill -9: %v, %v", got, err)
	}
	if n, err := strconv.Atoi(string(got.Kvs[0].Value)); err != nil || n < acked {
		t.Fatalf("after kill -9: expected %d or more, found %q", acked, got.Kvs[0].Value)
	}
}

// freePorts are n addresses that stay free: members must know them beforehand.
func freePorts(t *testing.T, n int) []string {
	t.Helper()
	first, err := ports.Take(n)
	if err != nil {
		t.Fatal(err)
	}
	var addrs []string
	for i := range n {
		addrs = append(addrs, fmt.Sprintf("127.0.0.1:%d", first+i))
	}
	return addrs
}

// A new cluster begins when all three members are there; until then each says whom
// it misses. From then on the loss of one is survived.
func TestThreeMembersOneAfterTheOther(t *testing.T) {
	ctx := bounded(t)
	c := newTrio(t)
	first, second := start(ctx, t, c.member(0)), start(ctx, t, c.member(1))
	waiting(ctx, t, first, "m3="+c.addrs[2])
	waiting(ctx, t, second, "m3="+c.addrs[2])
	third := start(ctx, t, c.member(2))
	defer closeServer(t, third)
	defer closeServer(t, second)
	if err := errors.Join(first.WaitReady(ctx), second.WaitReady(ctx), third.WaitReady(ctx)); err != nil {
		t.Fatal(err)
	}
	put(ctx, t, second, "k", "by three")
	closeServer(t, first)
	if got := get(ctx, t, third, "k"); got != "by three" {
		t.Fatalf("get from the third member: expected 'by three', found %q", got)
	}
}

// trio is the settings of three members on one machine.
type trio struct {
	dir   string
	addrs []string
	tls   embedded.TLS
}

func newTrio(t *testing.T) *trio { return &trio{dir: t.TempDir(), addrs: freePorts(t, 6)} }

func (c *trio) member(i int) embedded.Config {
	return embedded.Config{
		Name: fmt.Sprintf("m%d", i+1), DataDir: filepath.Join(c.dir, fmt.Sprint(i)), PeerAddr: c.addrs[i], ClientAddr: c.addrs[3+i],
		InitialCluster: map[string]string{"m1": c.addrs[0], "m2": c.addrs[1], "m3": c.addrs[2]}, TLS: c.tls,
	}
}

// startAll starts all three and waits until they serve.
func (c *trio) startAll(ctx context.Context, t *testing.T) []*embedded.Server {
	t.Helper()
	var all []*embedded.Server
	for i := range 3 {
		all = append(all, start(ctx, t, c.member(i)))
	}
	for _, s := range all {
		if err := s.WaitReady(ctx); err != nil {
			t.Fatal(err)
		}
	}
	return all
}

// waiting returns once the member says that it waits for what.
func waiting(ctx context.Context, t *testing.T, s *embedded.Server, what string) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for !strings.Contains(s.Waiting(), what) {
		select {
		case <-s.Ready():
			t.Fatalf("expected a member that waits for %s, and it serves", what)
		case <-s.Done():
			t.Fatalf("expected a member that waits for %s, and it ended: %v", what, s.Err())
		case <-ctx.Done():
			t.Fatalf("expected a member that waits for %s, found one that says %q", what, s.Waiting())
		case <-tick.C:
		}
	}
}

// A member that lost its data takes its place anew, and then another one may go.
func TestMemberWithoutItsData(t *testing.T) {
	ctx := bounded(t)
	addrs := freePorts(t, 6)
	initial := map[string]string{"m1": addrs[0], "m2": addrs[1], "m3": addrs[2]}
	dir := t.TempDir()
	data := func(i int) string { return filepath.Join(dir, fmt.Sprint(i)) }
	member := func(i int) *embedded.Server {
		return start(ctx, t, embedded.Config{
			Name: fmt.Sprintf("m%d", i+1), DataDir: data(i), PeerAddr: addrs[i], ClientAddr: addrs[3+i], InitialCluster: initial,
		})
	}
	all := []*embedded.Server{member(0), member(1), member(2)}
	for _, s := range all {
		if err := s.WaitReady(ctx); err != nil {
			t.Fatal(err)
		}
	}
	put(ctx, t, all[0], "k", "before")
	for _, lost := range []int{2, 0} { // one after the other, each time with the rest alive
		closeServer(t, all[lost])
		if err := os.RemoveAll(data(lost)); err != nil {
			t.Fatal(err)
		}
		all[lost] = member(lost)
		if err := all[lost].WaitReady(ctx); err != nil {
			t.Fatal(err)
		}
		if got := get(ctx, t, all[lost], "k"); got != "before" {
			t.Fatalf("get from the new member: %q", got)
		}
	}
	if list := members(ctx, t, all[1]); len(list) != 3 {
		t.Fatalf("members: %v", list)
	}
	closeServer(t, all[1])
	put(ctx, t, all[2], "k", "by the two new ones")
	// A restart with data is an ordinary one.
	closeServer(t, all[2])
	all[2] = member(2)
	if err := all[2].WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	closeServer(t, all[2])
	closeServer(t, all[0])
}

// A member that never became ready can still be closed: one that waits for the
// others to begin, and one that is left alone by them.
func TestCloseBeforeReady(t *testing.T) {
	ctx := bounded(t)
	c := newTrio(t)
	s := start(ctx, t, c.member(0))
	short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	if err := s.WaitReady(short); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("wait for members that are not there: expected a deadline, found %v", err)
	}
	closeServer(t, s)
	for _, s := range c.startAll(ctx, t) {
		closeServer(t, s)
	}
	s = start(ctx, t, c.member(0))
	waiting(ctx, t, s, "m2="+c.addrs[1])
	closeServer(t, s)
}

// Without a majority the store says that it is away.
func TestAwayWithoutAMajority(t *testing.T) {
	ctx := bounded(t)
	all := newTrio(t).startAll(ctx, t)
	defer closeServer(t, all[0])
	store := etcd.New(all[0].Client(), etcd.Config{CallTimeout: 50 * time.Millisecond})
	defer func() {
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	}()
	closeServer(t, all[1])
	closeServer(t, all[2])
	if _, err := store.Get(ctx, "k"); !errors.Is(err, metadata.ErrUnavailable) {
		t.Fatalf("get without a quorum: expected ErrUnavailable, found %v", err)
	}
}

func TestConfigIsChecked(t *testing.T) {
	ctx := bounded(t)
	bad := map[string]embedded.Config{
		"no directory":   {},
		"not a member":   {DataDir: t.TempDir(), Name: "m9", InitialCluster: map[string]string{"m1": "127.0.0.1:1"}},
		"no port":        {DataDir: t.TempDir(), PeerAddr: "127.0.0.1"},
		"too many":       {DataDir: t.TempDir(), Name: "a", InitialCluster: map[string]string{"a": "h:1", "b": "h:2", "c": "h:3", "d": "h:4"}},
		"no client port": {DataDir: t.TempDir(), ClientAddr: "localhost"},
	}
	for name, c := range bad {
		t.Run(name, func(t *testing.T) {
			if s, err := embedded.Start(ctx, c); err == nil {
				closeServer(t, s)
				t.Fatalf("expected an error for %+v", c)
			}
		})
	}
}

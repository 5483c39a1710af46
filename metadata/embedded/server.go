package embedded

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"

	"thermocline/metadata/membership"
	"thermocline/wal/vfs"
	"thermocline/wal/vfs/system"
)

const (
	// membersMax: three members survive the loss of one; more only slow the
	// writes of what is a small installation.
	membersMax = membership.Size
	// A lone member elects itself: short ticks make it ready in well under
	// 0.2 s. Members on three machines must tell a slow disk from a dead peer, and
	// each tick costs two messages for each of them, also when nothing happens.
	tickAlone, electionAlone   = 10 * time.Millisecond, 100 * time.Millisecond
	tickShared, electionShared = 150 * time.Millisecond, 750 * time.Millisecond
	// defaultQuota bounds the database: rows are per topic, shard and broker,
	// so even large clusters need tens of megabytes.
	defaultQuota = 1 << 30
	// defaultHistory is how long old revisions are kept for watches to resume
	// from; etcd itself would keep them for ever.
	defaultHistory = 10 * time.Minute
	// handOver bounds the hand-over of etcd's leadership when a member closes; it
	// takes an election, or does not come about because the others are away too.
	handOver = time.Second
)

var (
	// ErrLocked: another process uses the data directory.
	ErrLocked = errors.New("etcd: data directory is in use")
	// ErrInUse: another process takes part as this member.
	ErrInUse = errors.New("another process already runs this member")
	// ErrRefused marks what does not pass by waiting: the member ends.
	ErrRefused = errors.New("not started")
)

// Config says which member to run.
type Config struct {
	// Name of this member; empty is "etcd1".
	Name string
	// DataDir is created if need be; only one process may use it.
	DataDir string
	// ClientAddr is host:port for clients outside of this process; empty: none.
	// The host is an address of this machine; port 0 picks one.
	ClientAddr string
	// PeerAddr is host:port for the other members; empty: a lone member on loopback.
	PeerAddr string
	// InitialCluster maps each member's name to its host:port for members,
	// this one included; empty: a lone member. It counts at the first start.
	InitialCluster map[string]string
	// TLS is the same on all members.
	TLS TLS `json:"-"`
	// Known: what lies beside DataDir belongs to a cluster already. A member
	// without data then never founds a new one.
	Known bool
	// Vacant is asked before this member takes the place of one whose data are
	// gone, or joins: nil when no other process is this member's broker. An
	// error is waited out, unless it wraps ErrRefused. client reaches the others.
	Vacant func(ctx context.Context, client *clientv3.Client) error `json:"-"`
	// GaveUp is called when etcd cannot go on, as on a full disk. It must not
	// return: such an etcd can be neither closed nor started a second time in this
	// process. nil ends the process.
	GaveUp func(cause error) `json:"-"`
	// Committed, if not nil, tells the highest index that is known to be committed in the etcd of
	// that id (Server.Committed), or 0. What removed members (Server.MemberID) have said does not
	// count. It is asked once, and must not take long.
	Committed func(ctx context.Context, cluster string, removed []string) uint64 `json:"-"`
	// Copied, if not nil, tells whether DataDir is a copy that may lack more than Committed shows.
	// It is asked after Committed.
	Copied func() bool `json:"-"`
	// Token begins the name that keeps clusters apart; empty is "thermocline".
	Token string
	// Tick and Election; 0 chooses by the number of members. Raise both when
	// members are far apart.
	Tick, Election time.Duration
	// QuotaBytes bounds the database; 0 is 1 GiB.
	QuotaBytes int64
	// History is how long old revisions are kept; 0 is ten minutes.
	History time.Duration
	Logger  *slog.Logger `json:"-"`

	// managed: a Node runs the member, and InitialCluster may have one that is being replaced.
	// replaces: it joins although the cluster is complete, and another one is then removed.
	managed, replaces bool
}

// Server is a member. It owns the goroutines of etcd and one of its own, which
// leads the member through its life; Close ends them.
type Server struct {
	c      Config
	lock   *os.File
	memory *memory
	added  uint64 // the id under which the others took this member in; it has not begun

	hasMoved bool           // for newAddresses
	stored   *storedMembers // at the last start of etcd; nil if that had no log
	restarts int            // for errFormerURLs
	// diverged is closed when the etcd that runs is found to have another history than its leader.
	diverged <-chan struct{}

	stop  context.CancelFunc
	ready chan struct{} // closed once the member serves
	done  chan struct{} // closed when its life is over
	err   error         // why, if it was not Close; before done
	// closing is what went wrong while the member was closed; before done.
	closing error

	mu       sync.Mutex // guards what follows
	etcd     *embed.Etcd
	endpoint string
	client   *clientv3.Client
	waiting  string
	behind   error
}

// Start starts a member. It returns before the member takes part: how a member
// begins depends on the others (doc.go), which may not be there yet. WaitReady
// waits, and Waiting says for what. ctx bounds the start itself, not the member's life.
func Start(ctx context.Context, c Config) (*Server, error) {
	if err := c.normalize(); err != nil {
		return nil, err
	}
	if _, err := c.embed(); err != nil {
		return nil, err
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	lock, err := lockDir(c.DataDir)
	if err != nil {
		return nil, err
	}
	m, err := recall(c.DataDir)
	if err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	if c.GaveUp != nil {
		c.GaveUp = c.notingRollback()
	}
	s := &Server{c: c, lock: lock, memory: m, ready: make(chan struct{}), done: make(chan struct{})}
	life, stop := context.WithCancel(context.Background())
	s.stop = stop
	go func() {
		defer close(s.done)
		if err := s.live(life); life.Err() == nil {
			s.err = err
		}
		if s.lock != nil {
			s.closing = errors.Join(s.closing, s.lock.Close())
		}
	}()
	return s, nil
}

// begin starts etcd. It has no context: a start that outlives ctx is closed when
// it ends, and keeps the directory until then.
func (s *Server) begin(ctx context.Context, ec *embed.Config) (*embed.Etcd, error) {
	type started struct {
		e   *embed.Etcd
		err error
	}
	result := make(chan started, 1)
	go func() {
		var r started
		defer func() {
			// What etcd cannot read or write, it panics about.
			if p := recover(); p != nil {
				r = started{err: fmt.Errorf("its data are damaged, or its volume is full (%v): if there is room and the other members are there, remove %s, and a new member takes its place: %w", p, s.c.DataDir, ErrRefused)}
			}
			result <- r
		}()
		r.e, r.err = startEtcd(ec)
	}()
	select {
	case r := <-result:
		return r.e, r.err
	case <-ctx.Done():
		lock := s.lock
		s.lock = nil
		go func() {
			if r := <-result; r.err == nil {
				r.e.Close()
			}
			_ = lock.Close() // nobody is left to tell
		}()
		return nil, ctx.Err()
	}
}

// normalize fills the defaults in and checks what etcd would not explain.
func (c *Config) normalize() error {
	if c.Name == "" {
		c.Name = "etcd1"
	}
	if c.PeerAddr == "" {
		c.PeerAddr = "127.0.0.1:0"
	}
	if len(c.InitialCluster) == 0 {
		c.InitialCluster = map[string]string{c.Name: c.PeerAddr}
	}
	if c.Token == "" {
		c.Token = "thermocline"
	}
	if c.Tick == 0 {
		c.Tick = tickAlone
		if len(c.InitialCluster) > 1 {
			c.Tick = tickShared
		}
	}
	if c.Election == 0 {
		c.Election = electionAlone
		if len(c.InitialCluster) > 1 {
			c.Election = electionShared
		}
	}
	if c.QuotaBytes == 0 {
		c.QuotaBytes = defaultQuota
	}
	if c.History == 0 {
		c.History = defaultHistory
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	switch n := len(c.InitialCluster); {
	case c.DataDir == "":
		return errors.New("etcd: data directory is empty")
	case n > membersMax && !c.managed:
		return tooMany(n)
	case c.InitialCluster[c.Name] == "":
		return fmt.Errorf("etcd: member %s is not in the initial cluster %v", c.Name, c.InitialCluster)
	case n > 1 && c.ClientAddr == "":
		return fmt.Errorf("etcd: member %s has no address for clients, by which the others join and are replaced", c.Name)
	case n > 1:
		return c.choosePort()
	}
	return nil
}

func tooMany(members int) error {
	return fmt.Errorf("etcd: expected at most %d embedded members, found %d: run etcd by itself and name its endpoints", membersMax, members)
}

// choosePort replaces port 0 for clients: the other members are told the address.
func (c *Config) choosePort() error {
	if host, port, err := net.SplitHostPort(c.ClientAddr); err != nil || port != "0" || host == "" {
		return nil // said later, if it is wrong
	}
	l, err := net.Listen("tcp", c.ClientAddr)
	if err != nil {
		return fmt.Errorf("etcd: the address for clients: %w", err)
	}
	c.ClientAddr = l.Addr().String()
	return l.Close()
}

// embed translates to etcd's own configuration.
func (c *Config) embed() (*embed.Config, error) {
	ec := embed.NewConfig()
	ec.Name, ec.Dir = c.Name, c.DataDir
	ec.InitialClusterToken = c.Token
	ec.TickMs, ec.ElectionMs = uint(c.Tick.Milliseconds()), uint(c.Election.Milliseconds())
	ec.QuotaBackendBytes = c.QuotaBytes
	// etcd's log makes writes durable. Its database may follow later, and then wakes an idle broker less often.
	ec.BackendBatchInterval = time.Second
	ec.AutoCompactionMode, ec.AutoCompactionRetention = "periodic", c.History.String()
	ec.ZapLoggerBuilder = embed.NewZapLoggerBuilder(newZap(c.Logger, c.GaveUp))
	ec.PeerTLSInfo, ec.ClientTLSInfo = c.TLS.info(), c.TLS.info()
	ec.EnableGRPCGateway, ec.EnablePprof = false, false
	// Members begin as learners and get their vote once they have caught up, and
	// only one whose data are gone is taken out: no majority is lost by either.
	// etcd's own check would hold each change up for five seconds.
	ec.StrictReconfigCheck, ec.MaxLearners = false, learnersMax
	var err error
	if ec.ListenPeerUrls, err = c.urls(c.PeerAddr); err != nil {
		return nil, err
	}
	if ec.AdvertisePeerUrls, err = c.urls(c.InitialCluster[c.Name]); err != nil {
		return nil, err
	}
	ec.ListenClientUrls, ec.AdvertiseClientUrls = nil, nil
	if c.ClientAddr != "" {
		if ec.ListenClientUrls, err = c.urls(c.ClientAddr); err != nil {
			return nil, err
		}
		ec.AdvertiseClientUrls = ec.ListenClientUrls
	}
	ec.InitialCluster = c.members()
	return ec, nil
}

func (c *Config) urls(addr string) ([]url.URL, error) {
	if _, _, err := net.SplitHostPort(addr); err != nil {
		return nil, fmt.Errorf("etcd: expected host:port, found %q: %w", addr, err)
	}
	return []url.URL{{Scheme: c.TLS.scheme(), Host: addr}}, nil
}

// lockDir takes the data directory for this process. etcd has a lock of its
// own in there, but waits for it for ever, without a word.
func lockDir(dir string) (*os.File, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("etcd: data directory: %w", err)
	}
	if err := vfs.OS(filepath.Dir(filepath.Clean(dir))).SyncDir("."); err != nil && !errors.Is(err, fs.ErrPermission) {
		return nil, fmt.Errorf("etcd: data directory: %w", err)
	}
	f, err := os.OpenFile(filepath.Join(dir, "thermocline.lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("etcd: data directory: %w", err)
	}
	if err := system.TryLock(f); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w (%w)", dir, ErrLocked, err), f.Close())
	}
	return f, nil
}

// Ready is closed once the member serves: it has its vote and knows a leader.
func (s *Server) Ready() <-chan struct{} { return s.ready }

func (s *Server) served() bool { return closed(s.ready) }

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// WaitReady returns once the member serves, or says why it does not.
func (s *Server) WaitReady(ctx context.Context) error {
	select {
	case <-s.ready:
		return nil
	default:
	}
	select {
	case <-s.ready:
		return nil
	case <-s.done:
		if s.err == nil {
			return fmt.Errorf("etcd: member %s was closed", s.c.Name)
		}
		return s.err
	case <-ctx.Done():
		return fmt.Errorf("etcd: member %s: %s: %w", s.c.Name, s.Waiting(), ctx.Err())
	}
}

// Done is closed when the member's life is over; Err then tells why, if it was not
// Close. A nil Server has no end.
func (s *Server) Done() <-chan struct{} {
	if s == nil {
		return nil
	}
	return s.done
}

// Err is why the member ended by itself, after Done.
func (s *Server) Err() error { return s.err }

// Waiting is what a member that does not serve yet waits for, and what to do
// where waiting does not help.
func (s *Server) Waiting() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.waiting
}

func (s *Server) wait(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting = fmt.Sprintf(format, args...)
}

// waitForLeader says who is missing for an election.
func (s *Server) waitForLeader(found []peer, e *embed.Etcd) {
	if cause := forbidding(found); cause != "" {
		s.wait("%s", cause)
		return
	}
	var away []string
	for _, p := range found {
		if len(p.members) == 0 {
			away = append(away, p.String())
		}
	}
	if len(away) > 0 {
		s.wait("a majority of the members elects a leader (if the others are lost for good: `thermocline shard recover`; %s); missing: %s", addressRemedy, strings.Join(away, ", "))
		return
	}
	for _, m := range e.Server.Cluster().Members() {
		if at := s.c.InitialCluster[m.Name]; at != "" && !slices.Contains(m.PeerURLs, s.c.TLS.url(at)) {
			s.wait("the members elect a leader: %s is at %s, and is looked for at %s until it reaches another member (%s on every broker)", m.Name, at, m.PeerURLs, addressRemedy)
			return
		}
	}
	if leader := e.Server.Cluster().Member(e.Server.Leader()); leader != nil {
		s.wait("this member catches up with the leader %s, and has committed index %d. If that does not grow, check the link to it for a wrong MTU", leader.Name, e.Server.CommittedIndex())
		return
	}
	s.wait("the members elect a leader: etcd responds at each member's address, and this member has heard of no leader. If that lasts, check on every broker that "+
		"the names in etcd.initial.cluster resolve to the right machines, that %s can be reached, and that all trust the same certificate authorities", s.c.InitialCluster[s.c.Name])
}

// Client reaches the member without a socket, once it is ready. It belongs to the
// server: close what uses it first.
func (s *Server) Client() *clientv3.Client {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.client
}

// Endpoint is host:port for clients outside of this process, once the member is
// ready; empty if there is none.
func (s *Server) Endpoint() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.endpoint
}

// Close stops the member: it hands leadership over, ends what clients have
// open (which takes up to five seconds if others watch through this member),
// and frees the data directory.
func (s *Server) Close() error {
	s.stop()
	<-s.done
	return s.closing
}

// shut ends etcd.
func (s *Server) shut(e *embed.Etcd) error {
	var err error
	// The in-process client must not wait for answers of a stopped server.
	if cerr := s.client.Close(); cerr != nil && !errors.Is(cerr, context.Canceled) {
		err = fmt.Errorf("etcd: close the client of member %s: %w", s.c.Name, cerr)
	}
	select {
	case <-e.Server.ReadyNotify():
		s.handOver(e)
	default:
		// The library's Close waits for listeners that begin only once the
		// member is ready, which a lone member of three may never be.
	}
	e.Server.HardStop()
	e.Close()
	return err
}

// handOver gives etcd's leadership to another member, if this one has it. The
// library's own Close would wait more than five seconds for one that is away.
func (s *Server) handOver(e *embed.Etcd) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := e.Server.TryTransferLeadershipOnShutdown(); err != nil {
			s.c.Logger.Debug("etcd: the leadership stays until the others elect", "member", s.c.Name, "error", err)
		}
	}()
	bound := time.NewTimer(handOver)
	defer bound.Stop()
	select {
	case <-done:
	case <-bound.C:
		e.Server.HardStop() // which ends the waiting
		<-done
	}
}

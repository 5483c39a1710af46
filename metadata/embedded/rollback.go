package embedded

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"go.etcd.io/bbolt"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.uber.org/zap"

	"thermocline/wal/vfs"
)

const (
	// rolledBackFile says that the leader has counted on entries that this member lacks.
	rolledBackFile = "rolled-back"
	// statusDeadline bounds asking a member for its index. One that has yet to elect does not answer.
	statusDeadline = 500 * time.Millisecond
	// steadyFor is how long a member that is behind watches a lone other one before it starts: a
	// third that is behind too has shown itself by then.
	steadyFor = 500 * time.Millisecond
)

// Superseded is Config.Committed's result where the cluster was formed again without this member,
// which is not to make a majority with the others that were given up.
const Superseded = ^uint64(0) - 1

// ErrRolledBack is given to Config.GaveUp for a member whose log lacks what it has acknowledged.
// The next start mends that.
var ErrRolledBack = errors.New("it lacks what it has acknowledged, as when data.dir is put back from an older copy, and is filled again by the other members")

// Committed is the id of the member's cluster and the index up to which it knows the log to be
// committed; both are empty before it runs.
func (s *Server) Committed() (cluster string, index uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.etcd == nil {
		return "", 0
	}
	return s.etcd.Server.Cluster().ID().String(), s.etcd.Server.CommittedIndex()
}

// MemberID is the id that the member has in its cluster; empty before it runs.
func (s *Server) MemberID() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.etcd == nil {
		return ""
	}
	return s.etcd.Server.MemberID().String()
}

// Behind says why the member does not start and what to do, while it lacks committed entries
// and reaches no member that has them; else it is nil.
func (s *Server) Behind() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.behind
}

func (s *Server) setBehind(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.behind = err
	if err != nil {
		s.waiting = err.Error()
	}
}

// Lacks tells whether the member in dir, which does not run, has a log that ends before
// what is committed (Config.Committed).
func Lacks(ctx context.Context, dir string, committed func(ctx context.Context, cluster string, removed []string) uint64) bool {
	m, err := recall(dir)
	return err == nil && m.log && lastIndex(dir) < committed(ctx, m.Cluster, removedMembers(dir))
}

// removedMembers are the ids of those that the member in dir, which does not run, knows to have
// been removed. Its log goes beyond their time in the cluster, or the cluster was formed again
// without them. A database that cannot be read names none.
func removedMembers(dir string) (ids []string) {
	whole := readDatabase(dir, func(tx *bbolt.Tx) error {
		bucket := tx.Bucket(schema.MembersRemoved.Name())
		if bucket == nil {
			return nil
		}
		return bucket.ForEach(func(id, _ []byte) error {
			ids = append(ids, string(id))
			return nil
		})
	})
	if !whole {
		return nil
	}
	return ids
}

// readDatabase reads that of the member in dir, which does not run, and reports whether it could.
func readDatabase(dir string, read func(*bbolt.Tx) error) (whole bool) {
	// The database of a copy may be torn, at which bbolt panics.
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() { _ = recover() }()

	db, err := bbolt.Open(filepath.Join(dir, dataDir, "snap", "db"), 0o600, &bbolt.Options{ReadOnly: true, Timeout: askMajority})
	if err != nil {
		return false
	}
	defer func() { _ = db.Close() }() // it was only read
	return db.View(read) == nil
}

// lastIndex is that of the last entry in a member's log. A log that cannot be read is left to
// etcd, which says why: it counts as complete.
func lastIndex(dir string) uint64 {
	const complete = ^uint64(0)

	dir = filepath.Join(dir, dataDir, "wal")
	snapshots, err := wal.ValidSnapshotEntries(zap.NewNop(), dir)
	if err != nil || len(snapshots) == 0 {
		return complete
	}

	from := snapshots[len(snapshots)-1]
	log, err := wal.OpenForRead(zap.NewNop(), dir, from)
	if err != nil {
		return complete
	}
	defer func() { _ = log.Close() }() // it was only read

	_, _, entries, err := log.ReadAll()
	switch {
	case err != nil:
		return complete
	case len(entries) == 0:
		return from.GetIndex()
	}
	return entries[len(entries)-1].GetIndex()
}

// notingRollback has the next start know of an ErrRolledBack.
func (c *Config) notingRollback() func(error) {
	dir, gaveUp := c.DataDir, c.GaveUp
	return func(cause error) {
		if errors.Is(cause, ErrRolledBack) {
			if err := vfs.Replace(vfs.OS(dir), rolledBackFile, nil); err != nil {
				cause = fmt.Errorf("noting that the member's log is of an older copy: %w", err)
			}
		}
		gaveUp(cause)
	}
}

// guardRollback returns once the member may start, and reports whether its log is behind.
func (s *Server) guardRollback(ctx context.Context) (behind bool, _ error) {
	var committed uint64
	copied := false
	if s.memory.log && s.memory.Step == voting {
		committed = s.committed(ctx)
		copied = s.c.Copied != nil && s.c.Copied() && len(s.c.InitialCluster) > 1
	}

	if err := s.dropRolledBack(ctx, copied); err != nil {
		return false, fmt.Errorf("etcd: %w", err)
	}

	if !s.memory.log || s.memory.Step != voting {
		return false, nil
	}
	return s.awaitComplete(ctx, committed, copied)
}

// dropRolledBack forgets a log that the leader counts on for more than it has, or a copy, whose
// database may be torn, so that the member joins again. If the others are no majority the log
// stays: the next leader knows better.
func (s *Server) dropRolledBack(ctx context.Context, copied bool) error {
	path := filepath.Join(s.c.DataDir, rolledBackFile)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) && !copied {
		return nil
	}

	if s.othersAgree(ctx, s.c.look(ctx)) {
		s.c.Logger.Warn("etcd: this member's data is from an older copy, and is restored from the other members", "dir", s.c.DataDir)
		if err := s.memory.forget(); err != nil {
			return err
		}
	}
	return os.RemoveAll(path)
}

// othersAgree tells whether the other members have a leader without this one.
func (s *Server) othersAgree(ctx context.Context, found []peer) bool {
	if len(s.running(found)) <= len(s.c.InitialCluster)/2 {
		return false
	}

	client, err := s.c.others(found)
	if err != nil {
		return false
	}
	defer func() { _ = client.Close() }() // what it was for is done

	ctx, cancel := context.WithTimeout(ctx, askMajority)
	defer cancel()
	_, err = client.MemberList(ctx)
	return err == nil
}

// running are the peers that run this member's cluster.
func (s *Server) running(found []peer) []peer {
	return slices.DeleteFunc(slices.Clone(found), func(p peer) bool { return len(p.members) == 0 || p.cluster != s.memory.Cluster })
}

// committed is the highest index that the store or a member that serves knows to be committed.
func (s *Server) committed(ctx context.Context) (index uint64) {
	if s.c.Committed != nil {
		waiting := s.Waiting()
		s.wait("this member asks the object store whether its log is current, for which it needs the store's keys")
		index = s.c.Committed(ctx, s.memory.Cluster, removedMembers(s.c.DataDir))
		s.wait("%s", waiting)
	}

	running := s.running(s.c.look(ctx))
	client, err := s.c.others(running)
	if err != nil {
		return index
	}
	defer func() { _ = client.Close() }() // what it was for is done

	for _, p := range running {
		for _, m := range p.members {
			if at := m.endpoints(); m.Name == p.name && len(at) > 0 {
				index = max(index, committedAt(ctx, client, at[0]))
			}
		}
	}
	return index
}

// committedAt is the index that the member at an endpoint has committed, or 0. Each member has a
// deadline of its own: one that has yet to elect must not use up the time of one that serves.
func committedAt(ctx context.Context, client *clientv3.Client, endpoint string) uint64 {
	ctx, cancel := context.WithTimeout(ctx, statusDeadline)
	defer cancel()

	status, err := client.Status(ctx, endpoint)
	if err != nil {
		return 0
	}
	return status.RaftIndex
}

// awaitComplete holds back a member whose log ends before what is committed, as after any time
// away, until it cannot be elected: until a member runs that has not been held back, and no other
// one that is behind starts with it. A copy is held back in the same way, unless it has the
// longest log of all. It reports whether the member is behind.
func (s *Server) awaitComplete(ctx context.Context, committed uint64, copied bool) (behind bool, _ error) {
	own := lastIndex(s.c.DataDir)
	if own >= committed && !copied {
		return false, nil
	}

	if len(s.c.InitialCluster) > 1 {
		present, err := s.c.present(false, own)
		if err != nil {
			return true, err
		}
		defer func() { _ = present.Close() }() // etcd takes the port
	}
	defer s.setBehind(nil)

	for since, count := time.Now(), 0; ; {
		found := s.c.look(ctx)
		if n := len(s.running(found)); n != count {
			since = time.Now()
			count = n
			s.setBehind(nil)
			s.wait("this member is behind, and starts after the others")
		}

		yields := slices.ContainsFunc(found, func(p peer) bool { return p.present != nil && p.name < s.c.Name })
		switch waited := time.Since(since); {
		case own >= committed && !slices.ContainsFunc(found, func(p peer) bool { return p.present == nil || p.present.Index > own }):
			return false, nil // all are there, and none has more
		case count == 0:
			s.setBehind(heldBack(own, committed, found))
		case waited > giveWay, count == 1 && !yields && waited > steadyFor, s.othersAgree(ctx, found):
			return true, nil
		}

		if err := pause(ctx); err != nil {
			return true, err
		}
	}
}

// heldBack says why a member whose log ends at own does not start, and what to do. found are the other
// members, of which none runs its cluster. A loss is only advised when all of them have answered.
func heldBack(own, committed uint64, found []peer) error {
	why := fmt.Sprintf("the embedded etcd's log lacks entries that were committed (expected index %d, found %d)", committed, own)
	switch {
	case committed == Superseded:
		why = "the embedded etcd was formed again by `thermocline shard recover` on another broker, which must run first"
	case own >= committed:
		why = "the embedded etcd's log is in a copy of the data directory, and no member has confirmed that it is complete"
	}

	var silent []string
	holder := ""
	for _, p := range found {
		switch {
		case len(p.members) > 0:
			silent = append(silent, p.String()+" (a member of another cluster responds there)")
		case p.present == nil:
			silent = append(silent, p.String())
		case p.present.Index >= committed:
			holder = p.name
		}
	}

	switch {
	case len(silent) > 0:
		return fmt.Errorf("%s. This broker cannot reach %s. Start those brokers, or repair the connection to them: it then catches up by itself. "+
			"Only if their data is lost for good, see `thermocline shard recover --help`", why, strings.Join(silent, ", "))
	case holder != "":
		return fmt.Errorf("%s. It starts after %s, which has the entries", why, holder)
	}
	return fmt.Errorf("%s. No other member has the entries, as when data directories were put back from older copies. Stop all brokers, "+
		"run `thermocline shard recover --accept-loss` on the one with the newest directory, start it, and then the others: all that the object store has comes back", why)
}

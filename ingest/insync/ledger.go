package insync

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/shard"
)

// namesMax bounds the names of one shard that are kept in memory: the latest ones. There
// are more only in a store that has long refused to delete.
const namesMax = 256

var (
	// ErrFenced: a later record is in force.
	ErrFenced = errors.New("a later leader has recorded its in-sync set")
	// ErrRebuilt: the record in force is of a later incarnation of the shard.
	ErrRebuilt = errors.New("the shard was rebuilt without this replica")
)

// Prefix is the listing prefix of all records of a cluster.
func Prefix(cluster string) string { return format.FolderInSync.In(cluster) }

// LastTerms is the term of the record in force of each shard that has one.
func LastTerms(ctx context.Context, store object.Store, cluster string) (map[metadata.ShardID]uint64, error) {
	terms := map[metadata.ShardID]uint64{}
	err := store.List(ctx, Prefix(cluster), "", func(i object.Info) bool {
		folder, file, _ := strings.Cut(strings.TrimPrefix(i.Key, Prefix(cluster)), "/")
		id, err := strconv.ParseUint(folder, 10, 32)
		if n, ok := parseName(file); ok && err == nil {
			terms[metadata.ShardID(id)] = n.Term
		}
		return true
	})
	return terms, err
}

// Ledger is the records of one shard. It has no state of its own.
type Ledger struct {
	Store   object.Store
	Cluster string
	Shard   metadata.ShardID
}

func (l Ledger) prefix() string { return fmt.Sprintf("%s%d/", Prefix(l.Cluster), l.Shard) }

// Key is the whole key of a record.
func (l Ledger) Key(n Name) string { return l.prefix() + n.String() }

// Write puts a record in force, and deletes those before it. After an error it may be in
// force all the same, or come to be.
func (l Ledger) Write(ctx context.Context, r Record) error {
	earlier, err := l.create(ctx, r)
	if err == nil && len(earlier) > 0 {
		_ = l.delete(ctx, earlier...) // what stays goes with the next record
	}
	return err
}

// Claim fences all leaders of terms before term, for a survivor that is to rebuild the
// shard in it. From then on InForceBefore(term) tells for good whether it is complete.
func (l Ledger) Claim(ctx context.Context, term uint64, survivor metadata.ReplicaID, lossy bool, now time.Time) error {
	claim := Record{Name: Name{Term: term}, Members: []metadata.ReplicaID{survivor}, Binding: true, Lossy: lossy, Written: now}
	if _, err := l.create(ctx, claim); err != nil {
		return err
	}
	// Two survivors may have chosen the same term: the loser of the create is fenced.
	won, err := l.read(ctx, claim.Name)
	if err == nil && !won.Proves(survivor) {
		return fmt.Errorf("shard %d is claimed by replica %v: %w", l.Shard, won.Members, ErrRebuilt)
	}
	return err
}

// Withdraw takes a claim back on which nothing was built.
func (l Ledger) Withdraw(ctx context.Context, term uint64) error {
	return l.delete(ctx, Name{Term: term})
}

// InForceBefore reads the last record of a term before term; it is zero where there is
// none. ErrDamaged: there is one, of which only the name is known.
func (l Ledger) InForceBefore(ctx context.Context, term uint64) (Record, error) {
	names, err := l.list(ctx)
	names = slices.DeleteFunc(names, func(n Name) bool { return n.Term >= term })
	if err != nil || len(names) == 0 {
		return Record{}, err
	}
	return l.read(ctx, names[len(names)-1])
}

// create writes a record, sees that it is the last one, and names those before it.
func (l Ledger) create(ctx context.Context, r Record) (earlier []Name, err error) {
	body, err := r.encode()
	if err != nil {
		return nil, err
	}
	err = l.Store.Put(ctx, l.Key(r.Name), bytes.NewReader(body), object.PutOptions{IfAbsent: true, CRC32C: object.CRC32C(body)})
	if err != nil && !errors.Is(err, object.ErrExists) { // it exists after a try whose answer was lost
		return nil, err
	}
	names, err := l.list(ctx)
	if err != nil {
		return nil, err
	}
	switch n := len(names) - 1; {
	case n < 0 || names[n].Compare(r.Name) < 0:
		return nil, fmt.Errorf("%s does not list %s, which it has just taken: %w", l.Store, l.Key(r.Name), object.ErrUnavailable)
	case shard.LaterIncarnation(names[n].Term, r.Term):
		return nil, fmt.Errorf("%s: %w", l.Key(names[n]), ErrRebuilt)
	case names[n] != r.Name:
		return nil, fmt.Errorf("%s: %w", l.Key(names[n]), ErrFenced)
	default:
		return names[:n], nil
	}
}

// list names the records in their order.
func (l Ledger) list(ctx context.Context) (names []Name, err error) {
	prefix := l.prefix()
	err = l.Store.List(ctx, prefix, "", func(i object.Info) bool {
		if n, ok := parseName(strings.TrimPrefix(i.Key, prefix)); ok {
			names = append(names[max(0, len(names)+1-namesMax):], n)
		}
		return true
	})
	return names, err
}

func (l Ledger) read(ctx context.Context, n Name) (Record, error) {
	b := make([]byte, recordBytesMax)
	size, err := l.Store.GetRange(ctx, l.Key(n), 0, b)
	if err != nil && !errors.Is(err, object.ErrRange) { // an empty one is damaged
		return Record{}, err
	}
	r, err := decode(n, b[:size])
	if err != nil {
		return Record{Name: n}, fmt.Errorf("%s: %w", l.Key(n), err)
	}
	return r, nil
}

func (l Ledger) delete(ctx context.Context, names ...Name) error {
	var keys []string
	for _, n := range names {
		keys = append(keys, l.Key(n))
	}
	failed, err := l.Store.Delete(ctx, keys)
	for _, key := range keys {
		err = errors.Join(err, failed[key])
	}
	return err
}

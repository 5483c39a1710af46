package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/group"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/wal"
	"thermocline/wal/shard"
)

const (
	// Above is how far the terms, and so the leader epochs, and the producer ids of the
	// new life begin above those of the former: brokers that were cut off may have
	// given out some that nobody knows of.
	Above = 1_000_000
	// randomProducerIDs bounds how many more ids a shard skips, at random. It has enough for a thousand lives.
	randomProducerIDs = 1 << 30
	// lifeBits of a Raft index count the entries of one life; above them lives are counted.
	lifeBits = 32
	// loads is how many shards are read at the same time.
	loads = 4
)

// ErrNothing: the bucket has no cluster that could be restored.
var ErrNothing = errors.New("nothing to restore")

// Options say what to restore.
type Options struct {
	Store object.Store
	// To picks the newest cut that was there at this time; zero is the newest of all,
	// and whatever was uploaded since.
	To time.Time
	// Say is told what is being done, in words; it may be called from any goroutine.
	Say func(format string, args ...any)

	// IgnorePromotion restores a cluster that no promotion of its former self fences.
	IgnorePromotion bool

	// closedFor is the token of the request for which the cluster should have closed, or 0.
	closedFor uint64
	// unknownLives is how many restores and recoveries may have happened of which the store knows nothing.
	unknownLives uint64
	// successors are what other stores tell of sites that have replaced the cluster.
	successors []*successor
	// used is what they tell of other sites' offsets.
	used usedOffsets
	// jobsApart takes no job back for having read the output of another.
	jobsApart bool
	// rehearsal tells that no application will use the restored cluster.
	rehearsal bool
}

// Plan is a cluster as it will be.
type Plan struct {
	Cluster string
	// Cut is what it is made from.
	Cut    *format.Cut
	Shards []*Shard // by id
	Topics []*metadata.Topic
	// Offsets are those that groups had committed beyond an end.
	Offsets []group.CutOffset
	// Gaps are what was in the bucket and does not return, by topic, partition and offset.
	Gaps []Gap

	// Ready is when an earlier restore has made the bucket ready; zero if no cluster
	// waits there to be founded.
	Ready time.Time
	// Uploaded is how far the uploads of the most recent shard are known to reach.
	Uploaded time.Time
	// CompleteUntil is the time up to which the records of all shards return, but for Gaps.
	CompleteUntil time.Time
	// GroupsAsOf is the time up to which the commits of all groups return.
	GroupsAsOf time.Time
	// Brokers are those of the lost cluster.
	Brokers []*metadata.Broker
	// Copy is how far the store is whole if `store copy` has written the checkpoint, else nil.
	Copy *storecopy.Point
	// Replaced, unless nil, says that another site was promoted in the place of this store's cluster.
	Replaced error

	// newest is the newest cut of all, older are those before Cut, and next is the
	// number of the one that takes the bucket over.
	newest *format.Cut
	older  []archive.CutInfo
	next   uint64
	// found are the topics that the cut's rows lack, or have with other partitions or places;
	// deleted are those that the shards still have, and the cluster had not.
	found, deleted []*metadata.Topic
	// undone is where the transactions begin that were committed, and do not return.
	undone map[partition.Key]int64
	// rewoundTo has the times of the older states that groups were taken back to, in Unix ms.
	rewoundTo []int64

	// resume has the offsets at which partitions go on if they skip some, until Carry has seen to that.
	resume map[partition.Key]int64
	// notClosed is nil if the cluster has closed, and all that it had acknowledged returns.
	notClosed error

	history *archive.History
	// dropped are the partitions of which a shard's records were left out, because they came
	// there after the moment.
	dropped map[partition.Key]bool
	// readOnly: it is a plan of Read. unmarked: the bucket lacks its marker.
	readOnly, unmarked bool
}

// Shard is one shard as it will be.
type Shard struct {
	ID    uint32
	State *partition.Set
	// Later is how many segments were uploaded after the cut's snapshot.
	Later int
	// Lost is what is known to have followed the ends of its partitions.
	Lost []partition.Lost
	// Stored is the last index that the store has without a gap, Known the last that it
	// knows of.
	Stored, Known uint64
	// Revisions are those of the rows of the snapshot's topics, which State has forgotten;
	// 0 where the snapshot does not know it.
	Revisions map[metadata.TopicID]int64

	at        partition.Beginning
	closedFor uint64                     // by its snapshot
	compacted map[partition.Key]int64    // by its snapshot
	borrows   map[partition.Key][]uint32 // the lenders, by its snapshot
	index     uint64                     // of its snapshot
	lastEntry int64                      // the time of its snapshot's last entry, in Unix ms
	// grown tells that later segments have records which its snapshot does not know.
	grown bool
	// endsAtRecovery tells that later segments were left out of a past moment, since a recovery has given up its records.
	endsAtRecovery bool
	// hasNoOlder tells that its snapshot is newer than the checkpoint, since no earlier one can be read.
	hasNoOlder bool
	// ago is how many checkpoints before the chosen one its snapshot is from.
	ago int
	// starts are the log starts in a snapshot that is older than the checkpoint's.
	starts map[partition.Key]int64
	// unsealed are the ends of transactions in its snapshot's tail.
	unsealed []end
	// active: its snapshot is not its last word, as there are records that it has no segment of.
	// outdated: a snapshot that no checkpoint names has more than returns.
	active, outdated bool
	segments         *segmentList
	// missing are the objects that it refers to, and the bucket lacks, as rows name them.
	missing []string
	// stamps are the largest timestamps in the later segments.
	stamps map[metadata.TopicID]int64
	// broken says why it ends before the bucket's last segment, and uploaded what those beyond have.
	broken   string
	uploaded map[partition.Key]extent
}

// Look reads what the bucket has, and changes nothing.
func Look(ctx context.Context, o Options) (*Plan, error) {
	p, err := makePlan(ctx, o)
	if errors.Is(err, errNoCommonState) {
		o.jobsApart = true
		return makePlan(ctx, o)
	}
	return p, err
}

func makePlan(ctx context.Context, o Options) (*Plan, error) {
	p := &Plan{undone: map[partition.Key]int64{}}
	m := &moment{Plan: p}
	if err := m.open(ctx, &o); err != nil {
		return nil, err
	}
	if err := CheckNotFilling(ctx, o.Store); err != nil {
		return nil, err
	}

	// A copy is as far behind for a restore as for a promotion.
	copied, err := isCopy(ctx, o.Store, p.newest)
	if err != nil {
		return nil, err
	}
	if copied {
		o.unknownLives = max(o.unknownLives, livesSinceCopy)
	}

	successor, err := knownSuccessor(ctx, p, &o)
	if err != nil {
		return nil, err
	}
	if successor != nil {
		p.Replaced = replacedError(o.Store, successor)
		o.unknownLives += livesElsewhere
	}
	if err := m.assemble(ctx, &o); err != nil {
		return nil, err
	}

	// A cluster that has closed has lost no step of a transaction, so its producers go on.
	if p.notClosed = checkClosed(p, o.closedFor); p.notClosed != nil {
		warnOfOpenTransactions(p, &o)
		if err := p.endTransactions(ctx, &o); err != nil {
			return nil, err
		}
		completeShareGroups(p, &o)
	}

	if err := p.keepReplaced(ctx, &o); err != nil {
		return nil, err
	}
	if err := p.checkObjects(ctx, &o); err != nil {
		return nil, err
	}
	if err := checkTables(ctx, p, &o); err != nil {
		return nil, err
	}
	warnOfChangelogs(p, &o)
	checkSnapshots(p)
	if err := checkSchemas(ctx, p, o.Store); err != nil {
		return nil, err
	}
	p.cutBack()
	if p.notClosed != nil {
		DropStaleMirrorNotes(p.states())
	}
	if err := p.signs(ctx, &o); err != nil {
		return p, err
	}

	// A planned promotion looks again, and never carries such a plan out.
	afterLoss := p.notClosed != nil && o.closedFor == 0
	if afterLoss {
		warnOfDeletedInput(p, &o)
		warnOfLocalState(p, &o)
	}
	if afterLoss && !o.rehearsal {
		warnOfLateCommits(p, &o)
		warnOfCachedSchemaIDs(p, &o)
		warnOfMirrors(p, &o)
	}
	return p, nil
}

// CheckNotFilling refuses the destination of a move that has not ended. It may lack objects that the old store has,
// and no broker goes on in it.
func CheckNotFilling(ctx context.Context, store object.Store) error {
	err := storecopy.CheckNotFilling(ctx, store)
	if errors.Is(err, storecopy.ErrRefused) {
		return fmt.Errorf("%s: %w. If that one is lost, or says that the cluster has moved here, delete the folder %s in this one, and give it to the brokers as store.url",
			store, storecopy.ErrUnused, marker.StepPrefix)
	}
	return err
}

// checkSnapshots adds a gap for each shard that returns from an older snapshot than the checkpoint's.
func checkSnapshots(p *Plan) {
	for _, s := range p.Shards {
		if s.ago > 0 {
			reason := fmt.Sprintf("shard %d returns from an older snapshot, since one is missing or damaged: its groups lack what they have committed since", s.ID)
			p.Gaps = append(p.Gaps, Gap{Partition: anyPartition, Reason: reason, Shard: s.ID})
		}
	}
}

// signs reads what tells of the former cluster's life.
func (p *Plan) signs(ctx context.Context, o *Options) error {
	store := o.Store
	last, err := p.newestKeys(ctx, store)
	if err != nil {
		return err
	}
	if err := p.date(o, last[1:]); err != nil {
		return err
	}
	if p.Brokers, err = metadata.CutBrokers(cutRows(p.Cut)); err != nil {
		return err
	}
	info, err := metadata.CutCluster(cutRows(p.newest))
	if err != nil || info.Restored.Cut != p.newest.Number || p.unmarked {
		return err
	}
	if _, err = store.Head(ctx, claimKey(p.newest)); errors.Is(err, object.ErrNotFound) {
		p.Ready, err = info.Restored.At, nil
	}
	return err
}

// damaged tells that an object is not what it was, or gone: no later try helps.
func damaged(err error) bool {
	return errors.Is(err, format.ErrCorrupt) || errors.Is(err, shard.ErrSnapshot) || errors.Is(err, wal.ErrCorrupt) || errors.Is(err, partition.ErrCorrupt) ||
		errors.Is(err, object.ErrNotFound) || errors.Is(err, object.ErrCorrupt) || errors.Is(err, archive.ErrNoCut)
}

// cutBack sees to it that no committed offset is beyond the end of its partition.
func (p *Plan) cutBack() {
	states := map[metadata.ShardID]*partition.Set{}
	for _, s := range p.Shards {
		states[metadata.ShardID(s.ID)] = s.State
	}
	topics := map[string]*metadata.Topic{}
	for _, t := range p.Topics {
		topics[t.Name] = t
	}
	end := func(topic string, number int32) (int64, bool) {
		t := topics[topic]
		if t == nil || int(number) >= len(t.Shards) || states[t.Shards[number]] == nil {
			return 0, false
		}
		v, _ := states[t.Shards[number]].View(partition.Key{Topic: t.ID, Partition: number})
		return v.LogEnd, true // 0 if the partition is still to be made
	}
	p.Offsets = CutBack(p.states(), end)
}

// CutBack lowers the offsets that groups have committed in the states to the ends of their
// partitions, as far as end knows those, and returns what it has changed. The states may not be in use.
func CutBack(states []*partition.Set, end func(topic string, partition int32) (int64, bool)) (offsets []group.CutOffset) {
	for _, state := range states {
		state.EachSlot(func(_ uint32, records iter.Seq2[string, []byte]) (changes []partition.CoordinatorRecord) {
			for key, value := range records {
				if value, cut := group.CutBack(key, value, end); cut != nil {
					offsets = append(offsets, *cut)
					changes = append(changes, partition.CoordinatorRecord{Key: key, Value: value})
				}
			}
			return changes
		})
	}
	slices.SortFunc(offsets, func(a, b group.CutOffset) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return offsets
}

func cutRows(c *format.Cut) []metadata.Row { return archive.Rows(c) }

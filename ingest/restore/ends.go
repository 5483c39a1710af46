package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"thermocline/ingest/partition"
	"thermocline/ingest/restore/internal/storecopy"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

const endsVersion = 1

var (
	// ErrNotReplaced means that no promotion has put one store's cluster in the place of the other one's.
	ErrNotReplaced = errors.New("it was not promoted in the place of that cluster")
	// ErrCannotTell means that a store has failed before it could show whether there was such a promotion.
	ErrCannotTell = errors.New("it is not known whether the destination's site was replaced")
	// ErrLeftBehind refuses to discard records that only a replaced site has.
	ErrLeftBehind = errors.New("the destination's site may have records that the promoted site lacks")

	errDamagedEnds = errors.New("without it nothing says what only the old site has: put it back from a copy of the promoted site, or keep the old store and copy to an empty place")
)

// Ends says how far a promoted site has the records of the life that it has replaced.
type Ends struct {
	V int `json:"v"`
	// Topics has the partitions of each topic, by its id.
	Topics map[string][]End `json:"topics"`
	// Schemas is the number of the last entry of the schema log that both lives have. Version 0.3.0 leaves it out.
	Schemas uint64 `json:"schemas,omitempty"`
	// Digests are metadata.CutDigests of the checkpoint that was promoted. Version 0.3.0 leaves them out too.
	Digests map[string]uint32 `json:"digests,omitzero"`
	// Keeping has the topics' own settings.Keeping in it, by their ids, and Defaults its cluster's. Version 0.3.0 leaves them out.
	Keeping  map[string]map[string]string `json:"keeping,omitzero"`
	Defaults Defaults                     `json:"defaults,omitzero"`
	// Checkpoint is the number of that checkpoint. Version 0.3.0 leaves it out as well.
	Checkpoint uint64 `json:"checkpoint,omitempty"`
	// Point is how far the copy had come. A second copy that goes further must not follow the promoted site.
	Point *storecopy.Point `json:"point,omitempty"`
	// Former are the lives that the replaced one was restored from, the last time in the checkpoint Restored. Their copies may follow.
	Former   []string `json:"former,omitempty"`
	Restored uint64   `json:"restored,omitempty"`
	// Beyond is that of the promotion's handover. Version 0.3.0 leaves it out.
	Beyond int64 `json:"beyond,omitempty"`
	// Gaps are those that the promotion has reported. Version 0.3.0 leaves them out.
	Gaps []Gap `json:"gaps,omitempty"`
	// Hidden tells that a site's restores hide which of the replaced site's records the promoted site has.
	Hidden bool `json:"hidden,omitempty"`

	// owner is the life that was replaced.
	owner string
	// sibling tells that the other site is a promoted copy too.
	sibling bool
	// checksum is that of Topics as they were recorded, or 0. It changes if a restore lowers them.
	checksum uint32
}

// soleOwner is the life that was replaced, or empty if the other site has only a part of that one's history.
func (e *Ends) soleOwner() string {
	if e.sibling {
		return ""
	}
	return cmp.Or(e.owner, storecopy.FirstOwner)
}

// Unknown tells that all records count as missing, although the promoted site may have many of them.
func (e *Ends) Unknown() bool { return e.Hidden }

// End is how far a promoted site has one partition.
type End struct {
	// Offset is the first one that it lacks.
	Offset int64 `json:"end"`
	// First is the offset from which it has everything, if the topic's table outlives its records.
	First int64 `json:"first,omitempty"`
	// Outlives tells that the table did so at the promotion. Version 0.3.0 leaves both out.
	Outlives bool `json:"outlives,omitempty"`
	// Aborted are the transactions below it that the promotion has aborted: producer id, first offset, last offset.
	Aborted [][3]int64 `json:"aborted,omitempty"`
}

// Of returns the end of a partition, and its aborted transactions. Nothing is there of one that the copy did not know.
func (e *Ends) Of(k partition.Key) (end int64, aborted []format.AbortedTransaction) {
	got := e.of(k)
	for _, a := range got.Aborted {
		aborted = append(aborted, format.AbortedTransaction{ProducerID: a[0], FirstOffset: a[1], LastOffset: a[2]})
	}
	return got.Offset, aborted
}

func (e *Ends) of(k partition.Key) End {
	list := e.Topics[k.Topic.String()]
	if int(k.Partition) >= len(list) {
		return End{}
	}
	return list[k.Partition]
}

func (e *Ends) write(ctx context.Context, store object.Store, cluster string) error {
	return storecopy.WriteJSON(ctx, store, storecopy.EndsKey(cluster, e.owner), e)
}

// endsOf must come before the plan's offsets are skipped.
func endsOf(ctx context.Context, store object.Store, plan *Plan) (*Ends, error) {
	ends := &Ends{V: endsVersion, Topics: map[string][]End{}, Checkpoint: plan.Cut.Number, Point: plan.Copy, owner: plan.Cut.Owner}
	for _, t := range plan.Topics {
		if !t.HasSlots() {
			ends.Topics[t.ID.String()] = make([]End, len(t.Shards))
		}
	}

	for _, s := range plan.Shards {
		for _, k := range s.State.Keys() {
			v, served := s.State.View(k)
			list := ends.Topics[k.Topic.String()]
			if !served || int(k.Partition) >= len(list) {
				continue
			}

			list[k.Partition] = End{Offset: v.LogEnd, Aborted: newlyAborted(partition.StoredOf(s.State), k)}
		}
	}

	return ends, ends.noteRest(ctx, store, plan)
}

// newlyAborted leaves out the transactions that an earlier restore or promotion has aborted, since the old site has not committed those either.
func newlyAborted(state partition.Stored, k partition.Key) (list [][3]int64) {
	first, found := state.FirstAborted(k)
	for _, a := range state.Abandoned(k) {
		if found && a.FirstOffset >= first {
			list = append(list, [3]int64{a.ProducerID, a.FirstOffset, a.LastOffset})
		}
	}
	return list
}

// noteRest adds what the promoted site begins with beside records.
func (e *Ends) noteRest(ctx context.Context, store object.Store, plan *Plan) error {
	info, err := metadata.CutCluster(cutRows(plan.Cut))
	if err != nil {
		return err
	}
	e.Former, e.Restored = info.Restored.Former.List(), info.Restored.Cut

	kept, err := keptTables(ctx, store, plan)
	if err != nil {
		return err
	}
	for _, t := range kept {
		for n := range t.logStarts {
			end := &e.Topics[t.topic.ID.String()][n]
			end.First, end.Outlives = t.first(n), true
		}
	}

	if e.Schemas, err = storecopy.LastSchemaEntry(ctx, store, plan.Cluster); err != nil {
		return err
	}
	if plan.Copy != nil {
		e.Schemas = max(e.Schemas, plan.Copy.Schemas)
	}

	if err := e.noteKeeping(plan); err != nil {
		return err
	}

	// The plan also has the topics that only segments tell of.
	rows := metadata.RestoredRows(cutRows(plan.Cut), metadata.ClusterInfo{}, plan.foundAsCopied(), plan.deleted)
	e.Digests, err = metadata.CutDigests(rows)
	return err
}

// ReadEnds reads from a promoted site's store how far it has the records of a replaced site's store.
func ReadEnds(ctx context.Context, promoted, replaced object.Store) (*Ends, error) {
	_, ends, err := readEnds(ctx, promoted, replaced)
	return ends, err
}

// readEnds also returns the replaced site's newest checkpoint, without its rows.
func readEnds(ctx context.Context, promoted, replaced object.Store) (*format.Cut, *Ends, error) {
	notReplaced := fmt.Errorf("%s knows nothing of the cluster in %s: %w", promoted, replaced, ErrNotReplaced)

	cluster, _, err := marker.Cluster(ctx, replaced)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", replaced, err)
	}
	last, err := newestHead(ctx, replaced, cluster)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", replaced, err)
	}
	present, err := newestHead(ctx, promoted, cluster)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", promoted, err)
	}

	// A promotion that has failed leaves the ends too.
	if last == nil || present == nil || present.Owner == last.Owner {
		return nil, nil, notReplaced
	}

	// Those in a copy count once it is promoted.
	if copied, err := isCopy(ctx, promoted, present); copied || err != nil {
		return nil, nil, cmp.Or(err, notReplaced)
	}

	// The site may have been restored since it was replaced.
	all, err := replacedLives(ctx, replaced, cluster)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", replaced, err)
	}
	for _, life := range all {
		ends, err := loadEnds(ctx, promoted, storecopy.EndsKey(cluster, life.owner))
		if err == nil {
			ends.owner, ends.checksum = life.owner, crc32.ChecksumIEEE(fmt.Append(nil, ends.Topics))
			if err := ends.allowForSibling(ctx, replaced, cluster, life); err != nil {
				return nil, nil, err
			}
			if err := ends.allowForRestores(ctx, replaced, last, life.restores); err != nil {
				return nil, nil, err
			}
			return last, ends, ends.allowForPutBack(ctx, promoted, replaced, cluster)
		}
		if !errors.Is(err, object.ErrNotFound) {
			return nil, nil, fmt.Errorf("%s: %w", promoted, err)
		}
	}

	// The other site may be a copy from before a restore of the replaced one. Nothing says what the two have in common.
	former, err := formerOfReplaced(ctx, promoted, cluster)
	if err != nil {
		return nil, nil, fmt.Errorf("%s: %w", promoted, err)
	}
	if isFormer := func(a ancestor) bool { return a.restores > 0 && slices.Contains(former, a.owner) }; slices.ContainsFunc(all, isFormer) {
		return last, &Ends{V: endsVersion, Hidden: true, sibling: true}, nil
	}
	return nil, nil, notReplaced
}

// allowForSibling goes by the older copy if the other site was promoted in the place of the same life.
//
// Say that B was copied at noon and C at one, and a topic was created in between. If C stays, B has not deleted that topic.
func (e *Ends) allowForSibling(ctx context.Context, other object.Store, cluster string, life ancestor) error {
	if life.restores == 0 {
		return nil
	}

	theirs, err := loadEnds(ctx, other, storecopy.EndsKey(cluster, life.owner))
	if damaged(err) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s: %w", other, err)
	}

	e.sibling, e.Schemas = true, min(e.Schemas, theirs.Schemas)
	if theirs.Checkpoint < e.Checkpoint {
		e.Digests = theirs.Digests
	}
	return nil
}

// formerOfReplaced returns the lives that those were restored from which a store's history has replaced.
func formerOfReplaced(ctx context.Context, store object.Store, cluster string) (former []string, _ error) {
	replaced, err := storecopy.ReplacedOwners(ctx, store, cluster)
	if err != nil {
		return nil, err
	}

	for _, owner := range replaced {
		ends, err := loadEnds(ctx, store, storecopy.EndsKey(cluster, owner))
		if err != nil && !damaged(err) {
			return nil, err
		}
		if err == nil {
			former = append(former, ends.Former...)
		}
	}
	return former, nil
}

func loadEnds(ctx context.Context, store object.Store, key string) (*Ends, error) {
	ends := &Ends{}
	err := storecopy.ReadEnds(ctx, store, key, ends)
	if err == nil {
		if err = ends.check(); err != nil {
			err = fmt.Errorf("%s: %w: %w", key, err, format.ErrCorrupt)
		}
	}

	if damaged(err) && !errors.Is(err, object.ErrNotFound) {
		return nil, fmt.Errorf("%w; %w", err, errDamagedEnds)
	}
	return ends, err
}

// check fails unless a promotion can have written the ends. Others would have all of the old site's records count as missing.
func (e *Ends) check() error {
	if e.V != endsVersion {
		return fmt.Errorf("expected version %d, found %d", endsVersion, e.V)
	}
	if e.Topics == nil {
		return errors.New("expected topics, found none")
	}

	for id, ends := range e.Topics {
		if at := slices.IndexFunc(ends, func(end End) bool { return end.Offset < 0 }); at >= 0 {
			return fmt.Errorf("expected an end of 0 or more for partition %d of topic %.40s, found %d", at, id, ends[at].Offset)
		}
	}
	return nil
}

// LeftBehind is what a replaced site has of a partition, and the promoted one lacks.
type LeftBehind struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// The offsets from From on and below To are in the replaced site's store.
	From int64 `json:"from"`
	To   int64 `json:"to"`
	// Transactions counts those before From that the promotion has aborted, and the replaced site may have committed.
	Transactions int `json:"transactions,omitempty"`
	// NotUploaded counts the offsets after To that only the replaced site's brokers have.
	NotUploaded int64 `json:"not_uploaded,omitempty"`
}

// LeftBehind reads a replaced site's store, and lists the partitions of which it has more. complete tells
// that its shards have closed and uploaded everything. Else their disks may have yet more.
func (e *Ends) LeftBehind(ctx context.Context, replaced object.Store) (list []LeftBehind, complete bool, _ error) {
	plan, err := Read(ctx, Options{Store: replaced}, 0)
	if err != nil {
		return nil, false, err
	}
	h, err := storecopy.ReadHandover(ctx, replaced, plan.Cluster, plan.Cut.Owner)
	if err != nil {
		return nil, false, err
	}
	unsettled := checkClosed(plan, h.ClosesFor())
	if unsettled == nil || errors.Is(unsettled, errTelling) {
		opened, err := closedBeforeRequest(ctx, replaced, plan, h.ClosesFor())
		if err != nil {
			return nil, false, err
		}
		complete = !opened
	}

	known, committed := highestEnds(plan), plan.CommittedWithoutMarkers()
	for _, s := range plan.Shards {
		for _, k := range s.State.Keys() {
			v, served := s.State.View(k)
			end, aborted := e.Of(k)
			if !served {
				continue
			}

			// Those that have never ended at the replaced site are no loss.
			unended := partition.StoredOf(s.State).Abandoned(k)
			aborted = slices.DeleteFunc(aborted, func(a format.AbortedTransaction) bool {
				return slices.ContainsFunc(unended, func(u format.AbortedTransaction) bool {
					return u.ProducerID == a.ProducerID && u.FirstOffset == a.FirstOffset && !committed[u.ProducerID]
				})
			})

			from := max(end, v.LogStart)
			to := max(from, v.LogEnd)
			left := LeftBehind{Topic: v.Topic, Partition: k.Partition, From: from, To: to, Transactions: len(aborted), NotUploaded: max(known[k]-to, 0)}
			if to > from || left.Transactions > 0 || left.NotUploaded > 0 {
				list = append(list, left)
			}
		}
	}

	slices.SortFunc(list, func(a, b LeftBehind) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return list, complete, nil
}

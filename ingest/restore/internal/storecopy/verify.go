package storecopy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

// Verified is the result of Verify.
type Verified struct {
	Checkpoint uint64 `json:"checkpoint"`
	// Objects were read. Repaired of them were copied again, and Lost are intact in neither store.
	Objects  int64 `json:"objects"`
	Repaired int64 `json:"repaired"`
	Lost     int64 `json:"lost"`
}

// Verify reads the checkpoint, snapshots, directories, segments, schemas and tables of the copy's newest point, checks their
// checksums, and copies again what is missing or damaged. It may run beside another Copier.
func (c *Copier) Verify(ctx context.Context) (Verified, error) {
	cluster, unmarked, err := marker.Cluster(ctx, c.o.To)
	if err != nil {
		return Verified{}, fmt.Errorf("the destination %s: expected a copy: %w", c.o.To, err)
	}

	c.cluster = cluster
	if err := c.checkFence(ctx); err != nil {
		return Verified{}, err
	}
	if err := CheckNotFilling(ctx, c.o.To); err != nil {
		return Verified{}, err
	}

	point, err := wholePoint(ctx, c.o.To, c.cluster)
	if err != nil {
		return Verified{}, fmt.Errorf("the destination %s: %w", c.o.To, err)
	}

	a := newAudit(c.o, c.cluster)
	v := &verifier{c, a}
	if err := v.prepare(ctx, point, unmarked); err != nil {
		return Verified{}, err
	}

	if err = a.takeRecorded(ctx, point); err == nil {
		err = v.mendMarkerID(ctx)
	}
	if err == nil {
		err = checkSourceLives(ctx, c, point)
	}
	return Verified{a.recorded.Checkpoint, a.objects, int64(len(a.found.Repaired)), int64(len(a.found.Lost))}, err
}

// checkSourceLives fails if the cluster has left the source, or its site was replaced since a point. A copy that was made afterwards is dated by the promotion.
func checkSourceLives(ctx context.Context, c *Copier, point *Point) error {
	switch _, err := ReadUsed(ctx, c.o.From); {
	case errors.Is(err, marker.ErrMoved):
		return sourceMoved(err)
	case errors.Is(err, ErrUnused):
		return fmt.Errorf("the source %s: %w", c.o.From, err)
	}

	if promoted, err := checkPresentLife(ctx, c, point); promoted || err != nil {
		return err
	}

	replacedAt, err := checkNotReplaced(ctx, &round{Copier: c, last: point}, time.Time{})
	if errors.Is(err, ErrRefused) && replacedAt.Equal(point.AsOf) {
		return nil
	}
	return err
}

// checkPresentLife is for a source that has another life of the cluster than a point. The handover for the point's
// life is outdated then: after A, B and A again, it names B in both stores. The results are those of checkGoesOn.
func checkPresentLife(ctx context.Context, c *Copier, point *Point) (promoted bool, _ error) {
	present, err := newestReadable(ctx, c.o.From, c.cluster)
	if err != nil {
		return false, fmt.Errorf("the source %s: %w", c.o.From, err)
	}
	if present == nil || present.Owner == point.Owner {
		return false, nil
	}

	replacedAt, err := checkNotReplaced(ctx, &round{Copier: c, last: &Point{Owner: present.Owner, Checkpoint: present.Number}}, time.Time{})
	switch {
	case errors.Is(err, ErrRefused) && replacedAt.Before(point.AsOf): // It is the store of an earlier site.
		return false, nil
	case err != nil:
		return false, err
	}

	returned, err := hasReturned(ctx, c.o.From, present, point.Owner)
	if err != nil {
		return false, fmt.Errorf("the source %s: %w", c.o.From, err)
	}
	if returned {
		return false, fmt.Errorf("the source %s was replaced after the copy's checkpoint %d, and has the cluster again. "+
			"Run `thermocline store copy` with the same stores, so that the copy catches up: %w", c.o.From, point.Checkpoint, ErrRefused)
	}

	return checkGoesOn(ctx, c, point, present)
}

// checkGoesOn asks, as the copier does, whether the source's present life continues a point. A site that has replaced the point's
// life may lack some of it, and still mend the rest. promoted tells that the source is that site, and has all of the point.
func checkGoesOn(ctx context.Context, c *Copier, point *Point, present *format.Cut) (promoted bool, _ error) {
	h, err := ReadHandover(ctx, c.o.From, c.cluster, point.Owner)
	if err != nil {
		return false, fmt.Errorf("the source %s: %w", c.o.From, err)
	}

	whole, err := archive.ReadCut(ctx, c.o.From, c.cluster, present.Number)
	if err != nil {
		return false, fmt.Errorf("the source %s: %w", c.o.From, err)
	}
	cluster, err := metadata.CutCluster(archive.Rows(whole))
	if err != nil {
		return false, fmt.Errorf("the source %s: %w", c.o.From, err)
	}

	err = checkNewLifeHasAll(ctx, &round{Copier: c, last: point, fresh: []*checkpoint{{Cut: whole, restored: cluster.Restored}}})
	switch {
	case h.Final() && errors.Is(err, ErrRefused):
		return false, nil
	case !h.Final() || err != nil:
		return false, err
	}
	return h.DecidedIn(ctx, c.o.From, c.cluster, point.Owner)
}

// hasReturned tells whether another site has replaced a former life in a store, which is now a cluster's again.
func hasReturned(ctx context.Context, store object.Store, present *format.Cut, former string) (bool, error) {
	h, err := ReadHandover(ctx, store, present.Cluster, former)
	if err != nil || !h.Final() {
		return false, err
	}

	promotedHere, err := h.DecidedIn(ctx, store, present.Cluster, former)
	if err != nil || promotedHere {
		return false, err
	}

	copied, err := ReadLimit(ctx, store, present)
	return copied == nil && err == nil, err
}

// verifier is one run of Verify.
type verifier struct {
	*Copier
	audit *audit
}

// prepare tells the audit what it may take from the source, and mends the objects that no inventory has.
func (v *verifier) prepare(ctx context.Context, point *Point, unmarked bool) error {
	v.audit.twins, v.audit.repairs = true, true
	v.audit.noTable, v.audit.earlierVersions = v.copyTableAgain, v.mendEarlierVersions

	newest, err := newestReadable(ctx, v.o.From, v.cluster)
	if err != nil {
		return fmt.Errorf("the source %s: %w. Nothing was checked: `thermocline promote --drill` checks a copy without its source", v.o.From, err)
	}
	if newest != nil {
		if err := checkNotPutBack(ctx, v.Copier, point, newest); err != nil {
			return err
		}

		// A source that has written nothing since may only have lost a segment.
		err := checkLastRecords(ctx, v.Copier, point, newest, slices.Sorted(maps.Keys(point.Shards)))
		if err != nil && (!errors.Is(err, errBehind) || newest.Number > point.Checkpoint) {
			return err
		}
	}

	if newest == nil || newest.Owner != point.Owner {
		err = v.distrustSource(ctx)
	} else if point.RecentMilli != 0 {
		err = v.mendEnds(ctx, point)
	} else { // A copier of 0.3.0 copies no ends, and records no versions.
		v.audit.unrecordedVersion = v.versionInSource
	}
	if err != nil {
		return err
	}

	if err := v.mendState(ctx); err != nil {
		return fmt.Errorf("the destination %s: %w", v.o.To, err)
	}
	if unmarked {
		return v.mendMarker(ctx)
	}
	return nil
}

// errUnrecorded means that a copy has a checkpoint of which its state knows nothing.
var errUnrecorded = errors.New("so nothing says how far the copy is whole, and no copier goes on with it")

// wholePoint returns a copy's newest point. It fails if the copy has gone beyond that: an audit would leave the rest out.
func wholePoint(ctx context.Context, store object.Store, cluster string) (*Point, error) {
	// A copier announces a checkpoint before it writes it, so the state that is read later knows all of these.
	cuts, err := archive.Cuts(ctx, store, cluster)
	if err != nil {
		return nil, err
	}

	state, err := ReadState(ctx, store, cluster)
	switch {
	case errors.Is(err, object.ErrNotFound) && len(cuts) == 0: // A copier of 0.3.0 writes its state only with the first checkpoint.
		return nil, fmt.Errorf("expected a copy, found no checkpoint (%w). If `thermocline store copy` has begun to fill it, let that end, or run it again. "+
			"If it was whole before, its %s may be damaged: delete that, and run --verify", err, format.MarkerKey)
	case errors.Is(err, object.ErrNotFound):
		return nil, fmt.Errorf("expected a copy, found no state of one. It is a cluster's store, or has lost that (%w). %s", err, anotherCopy)
	case err != nil:
		return nil, err
	case state.Newest() == nil:
		return nil, errors.New("expected a copy: its first round has not ended")
	case len(cuts) == 0:
		return state.Newest(), nil
	}

	known, err := state.knows(ctx, store, cluster, cuts[0].Number)
	if err == nil && !known {
		err = fmt.Errorf("expected the checkpoints that %s records, up to %d, found checkpoint %d beside them, %w. That object is outdated, or a cluster has used this store. %s",
			StateKey(cluster), state.Newest().Checkpoint, cuts[0].Number, errUnrecorded, anotherCopy)
	}
	return state.Newest(), err
}

// mendState writes copy.json again from its spare, if it is missing or damaged. One that is only outdated stays:
// a copier may be about to replace it, and a slow write would then wipe out what that copier announces.
func (v *verifier) mendState(ctx context.Context) error {
	key := StateKey(v.cluster)
	state, damage := readState(ctx, v.o.To, key)
	if damage == nil {
		return v.mendSpare(ctx, state)
	}
	if !lost(damage) {
		return damage
	}

	spare, err := readState(ctx, v.o.To, spareKey(v.cluster))
	if err != nil {
		return err
	}
	body, err := encodeJSON(spare)
	if err != nil {
		return err
	}

	missing := errors.Is(damage, object.ErrNotFound)
	err = put(ctx, v.o.To, key, bytes.NewReader(body), object.PutOptions{IfAbsent: missing, CRC32C: object.CRC32C(body)})
	if errors.Is(err, object.ErrExists) { // A copier was first.
		return nil
	}

	if err == nil {
		v.audit.noteRepaired(key, fmt.Errorf("its spare is intact: %w", damage))
	}
	return err
}

// mendSpare writes a damaged spare again. A missing one is no damage, since a copier of 0.3.0 writes none.
// If a copier replaces it meanwhile, it is only outdated, and copy.json counts.
func (v *verifier) mendSpare(ctx context.Context, state *State) error {
	key := spareKey(v.cluster)
	_, damage := readState(ctx, v.o.To, key)

	switch {
	case errors.Is(damage, object.ErrNotFound):
		return nil
	case !lost(damage):
		return damage
	case state.Coming != nil: // The copier writes both when it ends that round.
		return nil
	}

	if err := WriteJSON(ctx, v.o.To, key, state); err != nil {
		return err
	}
	v.audit.noteRepaired(key, damage)
	return nil
}

// mendMarker copies the source's marker again. All lives of a cluster have the same one.
func (v *verifier) mendMarker(ctx context.Context) error {
	mark, err := marker.Read(ctx, v.o.From)
	if err == nil && mark.Cluster != v.cluster {
		return fmt.Errorf("the copy %s is of cluster %s, and the source of cluster %s: give the store that the copier reads as --from", v.o.To, v.cluster, mark.Cluster)
	}
	if marker.Unreadable(err) {
		v.audit.noteLostObject(format.MarkerKey, "is missing or damaged in both stores", err)
		return nil
	}
	if err != nil {
		return fmt.Errorf("the source %s: %w", v.o.From, err)
	}

	if err := v.transfer.writeSmall(ctx, format.MarkerKey, mark.Encode()); err != nil {
		return fmt.Errorf("the destination %s: %w", v.o.To, err)
	}
	v.audit.noteRepaired(format.MarkerKey, errors.New("it was missing or damaged"))
	return nil
}

// mendMarkerID gives the marker the id that the audited checkpoint has, since no broker starts with another.
// A marker has no checksum of its own, so the source's is no better witness.
func (v *verifier) mendMarkerID(ctx context.Context) error {
	cut, err := archive.ReadCut(ctx, v.o.To, v.cluster, v.audit.recorded.Checkpoint)
	var found format.Marker
	if err == nil {
		found, err = marker.Read(ctx, v.o.To)
	}
	if lost(err) { // It has been reported, or the checkpoint has just expired.
		return nil
	}
	if err != nil {
		return fmt.Errorf("the destination %s: %w", v.o.To, err)
	}

	id, err := metadata.CutStoreMark(archive.Rows(cut))
	if err != nil || id == "" || id == found.ID {
		return err
	}

	if err := v.checkFence(ctx); err != nil {
		return err
	}
	if err := v.transfer.writeSmall(ctx, format.MarkerKey, format.Marker{Cluster: v.cluster, ID: id}.Encode()); err != nil {
		return fmt.Errorf("the destination %s: %w", v.o.To, err)
	}
	v.audit.noteRepaired(format.MarkerKey, fmt.Errorf("expected the id %s, found %q", id, found.ID))
	return nil
}

// copyTableAgain is for a table whose newest version the copy has lost.
func (v *verifier) copyTableAgain(ctx context.Context, prefix string, damage error) error {
	// The table is newer than the point. A copier of 0.3.0 has recorded neither versions nor RecentMilli.
	if damage == nil && v.audit.recorded.RecentMilli != 0 {
		return nil
	}

	source := tables.Bucket{Store: v.o.From, Cluster: v.cluster}
	version, err := v.versionToCopy(ctx, source, prefix)
	if err != nil {
		return fmt.Errorf("the source %s: %w", v.o.From, err)
	}

	if damage == nil {
		_, damage = tables.Bucket{Store: v.o.To, Cluster: v.cluster}.Recorded(ctx, prefix, version)
		if !tables.Damaged(damage) {
			return damage
		}
	}

	// A table that is newer than the checkpoint has nothing earlier than its first version.
	backup, err := source.BackupAt(ctx, prefix, max(version, 1))
	switch {
	case err != nil:
		return fmt.Errorf("the source %s: %w", v.o.From, err)
	case backup == nil:
		return fmt.Errorf("%w. The source no longer has that version. Run `thermocline store copy`, whose next checkpoint has the table as it is now. "+
			"If the cluster writes none, make a new copy in an empty place", damage)
	}

	if err := v.checkFence(ctx); err != nil {
		return err
	}
	if err := (tables.Bucket{Store: v.o.To, Cluster: v.cluster}).DropDamagedVersion(ctx, prefix); err != nil {
		return err
	}
	if err := putTable(ctx, v.Copier, backup, nil, v.checkFence); err != nil {
		return err
	}

	v.audit.noteRepaired(prefix, errors.New("the table's newest version was missing or damaged"))
	return nil
}

// versionToCopy returns the version that the point has recorded, or else the one that its checkpoint has had. A later
// one is no substitute: it lacks the rows that were deleted since, and a restore would take it without a word.
func (v *verifier) versionToCopy(ctx context.Context, source tables.Bucket, prefix string) (int64, error) {
	point := v.audit.recorded
	if version := point.Tables[prefix]; version > 0 {
		return version, nil
	}
	return source.VersionAt(ctx, prefix, point.CheckpointAt.UnixMilli())
}

// versionInSource returns versionToCopy if the source still has that, or else 0: the number of a version that has expired is only an upper bound.
func (v *verifier) versionInSource(ctx context.Context, prefix string) (int64, error) {
	source := tables.Bucket{Store: v.o.From, Cluster: v.cluster}

	var backup *tables.Backup
	version, err := v.versionToCopy(ctx, source, prefix)
	if err == nil && version > 0 {
		backup, err = source.BackupAt(ctx, prefix, version)
	}

	if err != nil && !tables.Damaged(err) {
		return 0, fmt.Errorf("the source %s: %w", v.o.From, err)
	}
	if backup == nil {
		return 0, nil
	}
	return version, nil
}

// Inspect says what a copy lacks of its newest point, beside the segments in the directory and the files of tables. A drill reads those as a client does.
func Inspect(ctx context.Context, store object.Store, cluster string) (problems []string, _ error) {
	store = archive.ConfirmingListings(store)

	point, err := wholePoint(ctx, store, cluster)
	if errors.Is(err, errUnrecorded) {
		return []string{err.Error()}, nil
	}
	if err != nil {
		return nil, err
	}

	a := newAudit(Options{To: store}, cluster)
	a.leftOut = []format.Folder{format.KindSegment.Folder(), format.FolderTables}

	err = a.takeRecorded(ctx, point)
	return a.found.Lost, err
}

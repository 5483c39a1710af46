package tables

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/google/uuid"

	"thermocline/ingest/upkeep/tables/internal/debezium"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/iceberg"
	"thermocline/tiering/object"
)

// Restored is what a restore tells a table that outlives its topic.
type Restored struct {
	// From is the checkpoint that the former cluster was restored from itself, or 0.
	From uint64 `json:"from"`
	// To is the time that the restore goes back to, in Unix milliseconds, or 0 for the latest.
	To int64 `json:"to,omitempty"`
	// At is the time of the checkpoint, in Unix milliseconds. Version 0.3.0 leaves it out.
	At int64 `json:"at,omitempty"`
	// Ends has for each partition the offset up to which the two clusters have the same committed records.
	Ends []int64 `json:"ends"`
	// Deletions are those of the checkpoint. The first DeleteRecords after the restore replaces them in the topic's config.
	Deletions settings.Deletions `json:"deletions"`
	// Unplanned tells that the former cluster has not closed, so it may have acknowledged records beyond Ends.
	Unplanned bool `json:"unplanned,omitempty"`
	// Off tells that the checkpoint has the table switched off. A copy still has its rows from before that.
	Off bool `json:"off,omitempty"`
}

const restoredPrefix = "metadata/restored-"

func restoredName(checkpoint uint64) string {
	return fmt.Sprintf("%s%d.json", restoredPrefix, checkpoint)
}

// restoredCheckpoint is the reverse of restoredName.
func restoredCheckpoint(name string) (_ uint64, isNote bool) {
	number, isNote := strings.CutPrefix(name, restoredPrefix)
	checkpoint, err := strconv.ParseUint(strings.TrimSuffix(number, ".json"), 10, 64)
	return checkpoint, isNote && err == nil
}

// NoteRestore stores that for the cluster which is founded from a checkpoint.
func (b Bucket) NoteRestore(ctx context.Context, t *metadata.Topic, checkpoint uint64, r Restored) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return b.Store.Put(ctx, b.Prefix(t)+restoredName(checkpoint), bytes.NewReader(text), object.PutOptions{CRC32C: object.CRC32C(text)})
}

// RestoreNotes lists what the restores after one checkpoint and up to another have stored for a table.
func (b Bucket) RestoreNotes(ctx context.Context, prefix string, after, upTo uint64) (notes []object.Info, _ error) {
	err := b.Store.List(ctx, prefix+restoredPrefix, "", func(i object.Info) bool {
		if checkpoint, isNote := restoredCheckpoint(strings.TrimPrefix(i.Key, prefix)); isNote && after < checkpoint && checkpoint <= upTo {
			notes = append(notes, i)
		}
		return true
	})
	return notes, err
}

// IsRestoreNote tells the key of one. Two histories may have different notes under it.
func IsRestoreNote(key string) bool { return strings.Contains(key, "/"+restoredPrefix) }

// CheckRestoreNote fails unless body is one.
func CheckRestoreNote(body []byte) error { return json.Unmarshal(body, &Restored{}) }

// NoteSwitchedOff is NoteRestore for the tables in the store whose topics have none. Such a table begins anew if it is switched on.
func NoteSwitchedOff(ctx context.Context, b Bucket, topics []*metadata.Topic, checkpoint uint64) error {
	off := map[metadata.TopicID]*metadata.Topic{}
	for _, t := range topics {
		if !Enabled(t) {
			off[t.ID] = t
		}
	}

	return b.eachTable(ctx, func(_ string, id metadata.TopicID, _ object.Info) error {
		if off[id] == nil {
			return nil
		}
		return b.NoteRestore(ctx, off[id], checkpoint, Restored{Off: true})
	})
}

// past is a snapshot from before a restore.
type past struct {
	// version is a metadata file that has it.
	version  *Version
	snapshot iceberg.Snapshot
	snapshotNote
}

// snapshotNote is what a table that outlives its topic needs to go on from a snapshot. It is in the manifest list.
type snapshotNote struct {
	offsets
	// Source is nil unless the table has row keys.
	Source *debezium.Source `json:"source,omitempty"`
}

// rollback takes a table that outlives its topic back to the records that a restore has kept.
type rollback struct {
	w      *writer
	prefix string
	kind   kind
	// restores are those since the table's last commit, the latest first, as far as they have left word.
	restores []*Restored
	// logStarts and cleanedTo say how far retention and compaction have come in each partition.
	logStarts, cleanedTo []int64
	// deletions are those that the restored topic knows of, unless the table is to ignore them.
	deletions settings.Deletions
	// deletedSince are those after the restore.
	deletedSince map[int32]int64
	// sizes are those of the table's objects, by name, and versions the numbers of its metadata files.
	sizes    map[string]int64
	versions []int64
}

// rollBack commits what is left of a table after a restore. It returns nil if the table has never had such rows to keep.
func (w *writer) rollBack(ctx context.Context, t *metadata.Topic, newest *Version) (*change, error) {
	config := settings.TableOf(t.Config)
	r := &rollback{w: w, prefix: w.Prefix(t), kind: kindOf(config)}
	if err := r.look(ctx, t); err != nil {
		return nil, err
	}
	if err := r.readRestores(ctx, newest); err != nil {
		return nil, err
	}
	if r.wasOff() {
		return nil, nil
	}

	r.deletedSince = w.deletedBefore(t, &newest.erasure)
	if len(r.restores) > 0 && newest.erasure.policy(t) != keep {
		r.deletions = r.restores[0].Deletions
	}

	chosen, err := r.choose(ctx)
	if err == nil && chosen == nil {
		chosen = r.following(newest)
	}
	if err != nil || chosen == nil {
		return nil, err
	}

	v := chosen.version
	v.Version, v.UpdatedMilli = newest.Version, newest.UpdatedMilli
	v.UUID = uuid.NewString()
	c := w.beginFor(t, v)
	if c.list, err = w.manifests(ctx, r.prefix, &chosen.snapshot); err != nil {
		return nil, err
	}

	c.offsets = r.offsetsLeft(t, &chosen.offsets)
	if c.source != nil {
		c.revertSource(chosen)
	}
	if err := r.noteLostChanges(c); err != nil {
		return nil, err
	}
	if err := keepOffsets(ctx, c); err != nil {
		return nil, err
	}
	if err := relocateFiles(ctx, c); err != nil {
		return nil, err
	}

	// Rows that were erased since that snapshot may be back.
	now := w.now().UnixMilli()
	c.erasure = erasure{ByDefault: c.erasure.ByDefault, Spared: c.erasure.Spared, Missed: c.table.Version, RolledBack: c.table.Version}
	if config.Upserts() {
		c.noteDeletion()
	}
	return c, c.commitRemoval(ctx, now, false)
}

// following returns the snapshot of a table that still follows its topic, since it has yet to see its new setting.
// It may have rows that compaction has taken from the topic.
func (r *rollback) following(newest *Version) *past {
	if newest.Outlives || r.kind.Mode != "" || len(r.since(&newest.offsets)) == 0 {
		return nil
	}

	p := &past{version: newest, snapshot: *newest.Current(), snapshotNote: snapshotNote{offsets: newest.offsets}}
	newest.Snapshots, newest.File = nil, nil
	return p
}

// beginFirst begins a table that has no snapshot to go back to. Its topic may have lost records in a restore all the same.
func (w *writer) beginFirst(ctx context.Context, t *metadata.Topic, v *Version) (*change, error) {
	c := w.beginEmpty(t, v)
	if v.Restore == w.restore || c.config.Mode != settings.ModeDebezium {
		return c, nil
	}

	r := &rollback{w: w, prefix: c.prefix}
	if err := r.list(ctx); err != nil {
		return nil, err
	}
	if err := r.readRestores(ctx, v); err != nil {
		return nil, err
	}
	return c, r.noteLostChanges(c)
}

// noteLostChanges has a table in the mode debezium warn after an unplanned restore.
// The database has not gone back, and Debezium does not send again what the cluster had acknowledged.
func (r *rollback) noteLostChanges(c *change) error {
	if c.config.Mode != settings.ModeDebezium || !r.wasUnplanned() {
		return nil
	}

	now := r.w.calendar().UnixMilli()
	if c.source != nil {
		c.source.Note(debezium.Missed, "", now)
		return nil
	}

	// The table has no row keys yet. The property keeps the difference until beginRowKeys.
	source := storedSource(c.table)
	source.Note(debezium.Missed, "", now)

	text, err := json.Marshal(source)
	c.table.Properties[sourceProperty] = string(text)
	return err
}

// revertSource gives a table in the mode debezium the columns that it had at a snapshot, and the deletions that it remembered.
// It may have given up a column since, in which that snapshot's rows have values.
func (c *change) revertSource(to *past) {
	c.source = to.Source
	if c.source == nil { // The table had yet to be mended.
		delete(c.table.Properties, sourceProperty)
		c.table.RevertColumns(&to.snapshot, nil)
		return
	}

	var retired []int
	for _, column := range c.source.Retired {
		retired = append(retired, column.ID)
	}
	c.table.RevertColumns(&to.snapshot, retired)

	// Where records are read again, their offsets may now belong to others than those deletions.
	// Rows may be wrong then, unless all records are read again.
	if c.offsets.hasReached(to.Next) {
		c.offsets.Deleted.Objects = to.Deleted.Objects
	} else if slices.ContainsFunc(c.offsets.Next, func(next int64) bool { return next > 0 }) {
		c.source.Note(debezium.Missed, "", c.source.Newest)
	}
}

// look reads what the choice of a snapshot goes by.
func (r *rollback) look(ctx context.Context, t *metadata.Topic) error {
	for p, b := range r.w.log.Look(ctx, t, nil) {
		if b == nil {
			return fmt.Errorf("partition %d has no leader that responds", p)
		}
		r.logStarts = append(r.logStarts, b.Stored.LogStart)
		r.cleanedTo = append(r.cleanedTo, b.cleanedTo())
	}
	return r.list(ctx)
}

// list finds the table's objects and versions.
func (r *rollback) list(ctx context.Context) (err error) {
	r.sizes, err = r.w.sizes(ctx, r.prefix)
	for name := range r.sizes {
		if n := metadataVersion(name); n > 0 {
			r.versions = append(r.versions, n)
		}
	}
	slices.Sort(r.versions)
	return err
}

// readRestored returns nil if a restore has left no word.
func (r *rollback) readRestored(ctx context.Context, checkpoint uint64) (restored *Restored, _ error) {
	name := restoredName(checkpoint)
	if r.sizes[name] == 0 {
		return nil, nil
	}

	text, err := r.w.get(ctx, r.prefix+name, r.sizes[name])
	if err != nil {
		return nil, err
	}
	if err := json.Unmarshal(text, &restored); err != nil {
		return nil, damaged(r.prefix+name, err)
	}
	return restored, nil
}

// readRestores follows the restores back to the table's last commit. A cluster may be restored again before its brokers have run.
func (r *rollback) readRestores(ctx context.Context, newest *Version) error {
	for checkpoint := r.w.restore; checkpoint > newest.Restore; {
		restored, err := r.readRestored(ctx, checkpoint)
		if restored == nil || err != nil {
			return err
		}

		r.restores = append(r.restores, restored)
		checkpoint = min(restored.From, checkpoint-1)
	}
	return nil
}

// wasOff tells whether any of those restores has found the table switched off.
func (r *rollback) wasOff() bool {
	return slices.ContainsFunc(r.restores, func(restored *Restored) bool { return restored.Off })
}

// wasUnplanned tells whether any of them may have lost records.
func (r *rollback) wasUnplanned() bool {
	return slices.ContainsFunc(r.restores, func(restored *Restored) bool { return restored.Unplanned })
}

// since returns the restores that lie between a snapshot and now, or none if the snapshot is of another history.
func (r *rollback) since(o *offsets) []*Restored {
	return r.restores[:1+slices.IndexFunc(r.restores, func(restored *Restored) bool { return restored.From == o.Restore })]
}

// end is the offset up to which a snapshot's rows of a partition are still true: the least that a restore since has kept.
//
// Without word of that, those are the rows below the log start: retention waits for the table, so nothing that came after the
// restore lies there. A changelog also keeps what has been compacted, since the topic could not bring those rows back.
func (r *rollback) end(o *offsets, p int) int64 {
	if p >= len(r.logStarts) {
		return 0
	}

	var ends []int64
	for _, restored := range r.since(o) {
		if p < len(restored.Ends) {
			ends = append(ends, restored.Ends[p])
		}
	}

	if len(ends) > 0 {
		return slices.Min(ends)
	}
	return r.wholeFrom(p)
}

// choose returns the newest snapshot that fits the restore, or else the oldest one from which the topic leads on.
func (r *rollback) choose(ctx context.Context) (*past, error) {
	var candidates []*past
	for p, err := range r.snapshots(ctx) {
		if err != nil {
			return nil, err
		}
		if len(candidates) > 0 && r.leavesGap(p, candidates[0]) {
			continue
		}

		candidates = append(candidates, p)
		if !r.fits(p) {
			continue
		}
		if whole, err := r.whole(ctx, p); whole || err != nil {
			return p, err
		}
	}

	for _, p := range slices.Backward(candidates) {
		if whole, err := r.whole(ctx, p); whole || err != nil {
			return p, err
		}
	}

	// A damaged file must not cost the others.
	if len(candidates) > 0 {
		return candidates[0], nil
	}
	return nil, nil
}

// leavesGap tells that the topic no longer has records which the newest snapshot has, and another lacks.
func (r *rollback) leavesGap(p, newest *past) bool {
	for partition := range r.logStarts {
		from := r.wholeFrom(partition)
		if r.mayReadAgain() {
			from = r.cleanedTo[partition] // Compaction may have removed tombstones.
		}

		needed := max(p.next(partition), r.deletedBefore(&p.offsets, partition), r.deletedSince[int32(partition)])
		if needed < min(from, newest.next(partition)) {
			return true
		}
	}
	return false
}

// mayReadAgain tells that the topic has every row of an upsert table. To read them all is worth it only
// after a restore to a time: a copy's last snapshot before that may be days older.
func (r *rollback) mayReadAgain() bool {
	toTime := slices.ContainsFunc(r.restores, func(restored *Restored) bool { return restored.To != 0 })
	return toTime && r.kind.Mode == settings.ModeUpsert && slices.Max(r.logStarts) == 0
}

// wholeFrom is the offset from which the topic has all records that the table needs of a partition. A changelog also needs those that compaction removes.
func (r *rollback) wholeFrom(p int) int64 {
	if r.kind.Mode == "" {
		return max(r.logStarts[p], r.cleanedTo[p])
	}
	return r.logStarts[p]
}

// fits tells that a snapshot is not later than the restore's time. In an upsert table it must also
// have no row that is lost, since that has taken the place of another.
func (r *rollback) fits(p *past) bool {
	for _, restored := range r.restores {
		if restored.To != 0 && p.snapshot.AtMilli > restored.To {
			return false
		}
	}

	for partition, next := range p.Next {
		if r.kind.Mode != "" && partition < len(r.logStarts) && next > r.end(&p.offsets, partition) {
			return false
		}
	}
	return true
}

// whole tells that no object of a snapshot has been deleted.
func (r *rollback) whole(ctx context.Context, p *past) (bool, error) {
	whole := true
	err := r.w.eachObject(ctx, r.prefix, &p.snapshot, func(o iceberg.Object) error {
		whole = whole && r.sizes[o.Name] == o.Size
		return nil
	})
	if Damaged(err) {
		return false, nil
	}
	return whole, err
}

// precedesRestores tells that every checkpoint since the table's last commit is later than a time.
func (r *rollback) precedesRestores(unixMilli int64) bool {
	isEarlier := func(restored *Restored) bool { return restored.At < unixMilli }
	return len(r.restores) > 0 && !slices.ContainsFunc(r.restores, isEarlier)
}

// snapshots yields those of the wanted kind, the newest first. A copy has each in a metadata file of its own.
// They end where the table had another kind before the checkpoint, since that has removed rows which earlier ones have.
func (r *rollback) snapshots(ctx context.Context) func(yield func(*past, error) bool) {
	return func(yield func(*past, error) bool) {
		seen, followed := int64(math.MaxInt64), int64(0)
		for _, number := range slices.Backward(r.versions) {
			v, err := r.w.loadVersion(ctx, r.prefix, number, r.sizes[metadataName(number)])
			if err != nil {
				yield(nil, err)
				return
			}

			snapshots := v.Snapshots
			v.Snapshots, v.File = nil, nil
			for _, s := range slices.Backward(snapshots) {
				if s.ID >= seen || r.sizes[s.List()] == 0 {
					continue
				}
				if seen = s.ID; s.AtMilli <= followed {
					return
				}

				p := &past{version: v, snapshot: s}
				err := r.readNote(ctx, p)
				if err == nil && p.kind != r.kind && r.precedesRestores(s.AtMilli) {
					return
				}
				if r.precedesRestores(p.Followed) {
					followed = max(followed, p.Followed)
				}
				if (err != nil || p.kind == r.kind) && !yield(p, err) {
					return
				}
			}
		}
	}
}

// readNote reads a snapshot's offsets. Only those of a table that outlives its topic have them.
func (r *rollback) readNote(ctx context.Context, p *past) error {
	name := p.snapshot.List()
	list, err := r.w.get(ctx, r.prefix+name, r.sizes[name])
	if note := iceberg.Note(list); err == nil && len(note) > 0 {
		return json.Unmarshal(note, &p.snapshotNote)
	}
	return err
}

// deletedBefore is the offset below which a snapshot's rows of a partition were deleted by the time of the restore.
func (r *rollback) deletedBefore(o *offsets, p int) int64 {
	if r.deletions.Restore != o.Restore {
		return 0
	}
	return min(r.deletions.Before[int32(p)], r.logStarts[p])
}

// offsetsLeft returns what stays of a snapshot's offsets.
func (r *rollback) offsetsLeft(t *metadata.Topic, was *offsets) offsets {
	left := r.w.noOffsets(t)
	left.Missed, left.RowKeys = was.Missed, was.RowKeys

	for p, logStart := range r.logStarts[:min(len(r.logStarts), len(was.Next))] {
		next := min(was.Next[p], r.end(was, p))
		if next < was.Next[p] && r.kind.Mode != "" {
			next = min(next, logStart) // The topic may still have the rows that the lost ones have replaced.
		}

		if next < min(was.Next[p], r.cleanedTo[p]) && r.kind.Mode == "" {
			left.noteMissed(p, r.cleanedTo[p])
		}

		start := max(was.Start[p], r.deletedBefore(was, p))
		if !was.Outlives { // as in finishTrim
			start = max(start, min(logStart, next))
		}
		left.Start = append(left.Start, min(start, logStart))
		left.Next = append(left.Next, next)
		if start > logStart { // The restore has brought back what was deleted since.
			left.Next[p] = min(next, logStart)
		}
		left.Next[p] = max(left.Next[p], left.Start[p])
	}
	return left
}

// keepOffsets removes the rows that lie outside the table's offsets.
func keepOffsets(ctx context.Context, c *change) error {
	within := func(partition int32, offset int64) bool {
		return offset < c.offsets.next(int(partition)) && offset >= c.offsets.Start[partition]
	}

	cut := func(f iceberg.File) ([]iceberg.File, bool, error) {
		for p, r := range f.Offsets {
			if within(p, r[0]) && within(p, r[1]) {
				continue
			}

			with, err := c.rewrite(ctx, []iceberg.File{f}, func(r iceberg.RowKey) bool { return within(r.Partition, r.Offset) })
			return with, true, err
		}
		return nil, false, nil
	}

	_, _, err := c.apply(ctx, edit{replace: cut})
	return err
}

package settings

import (
	"fmt"
	"slices"
)

// TableRemoval says which rows a change of a topic's settings takes from a table that outlives the topic.
// It is zero for a change that takes none.
type TableRemoval struct {
	// All go with a table that is switched off.
	All bool
	// BelowLogStart are the rows that the topic no longer has.
	BelowLogStart bool
	// BehindTombstones are the tombstones, and the earlier rows of their keys. They go as compaction applies those.
	// Which tombstones those are, if any, depends on Before, on After, and on the past that only the table knows.
	BehindTombstones bool
	Before, After    Erasure
	// Expired are the rows that are too old by the retention or the start of Next.
	Expired bool
	Next    TopicTable
	// Trimmed, unless nil, has the offsets before which DeleteRecords takes the rows.
	Trimmed *Deletions
}

// TableDeletion is what a client is about to delete: a whole topic, or its records before some offsets.
type TableDeletion struct {
	Topic  bool            `json:"topic,omitempty"`
	Before map[int32]int64 `json:"before,omitempty"`
}

// Removal returns the rows that go with it.
func (d TableDeletion) Removal() TableRemoval {
	return TableRemoval{All: d.Topic, Trimmed: &Deletions{Before: d.Before}}
}

// Erasure has the settings that have a say in behind which tombstones a table erases.
type Erasure struct {
	// Erase is the value of TableErase.
	Erase string
	// Compacted tells that compaction goes on. What it has applied before counts in any case.
	Compacted bool
}

// exceeds tells whether a table with some past erases more than it does with the old settings.
func (e Erasure) exceeds(old Erasure) bool {
	rising := []string{EraseNever, EraseAuto, EraseAlways}
	raised := slices.Index(rising, e.Erase) > slices.Index(rising, old.Erase)
	return raised || e.Erase != EraseNever && e.Compacted && !old.Compacted
}

// Any tells whether the change may take rows.
func (r TableRemoval) Any() bool { return r != TableRemoval{} }

// TableRemoval compares a topic's config before and after a change.
func (v *Values) TableRemoval(before, after map[string]string) TableRemoval {
	old, next := TableOf(before), TableOf(after)
	if !old.Outlives() {
		return TableRemoval{}
	}
	if !next.Enabled() {
		return TableRemoval{All: true}
	}

	r := TableRemoval{BelowLogStart: !next.Outlives()}

	shorter := next.RetentionMs >= 0 && (old.RetentionMs == KeepForEver || next.RetentionMs < old.RetentionMs)
	if shorter || next.StartMs > old.StartMs {
		r.Expired, r.Next = true, next
	}

	// An upsert table has no rows behind its tombstones.
	was, is := Erasure{old.Erase, v.Topic(before).Compacted}, Erasure{next.Erase, v.Topic(after).Compacted}
	if !next.Upserts() && is.exceeds(was) {
		r.BehindTombstones, r.Before, r.After = true, was, is
	}
	return r
}

// CheckTableRemoval is CheckTableChange, and also refuses to begin erasure by leaving a setting out.
// It assumes that the topic was compacted once, which only its table knows.
func (v *Values) CheckTableRemoval(before, after map[string]string) error {
	if err := CheckTableChange(before, after); err != nil {
		return err
	}

	r := v.TableRemoval(before, after)
	removes := func(name string) bool {
		_, had := before[name]
		_, has := after[name]
		return had && !has
	}

	const loss = "can delete the table's rows behind each tombstone, also those that the topic no longer has"
	switch {
	case r.Before.Erase == EraseNever && removes(TableErase):
		return fmt.Errorf("%w: removing %s=false %s. To go on, set it to auto or true", ErrInvalid, TableErase, loss)
	case r.After.Compacted && !r.Before.Compacted && removes("cleanup.policy"):
		return fmt.Errorf("%w: removing cleanup.policy %s, since the brokers' default is to compact. To go on, set it to compact", ErrInvalid, loss)
	}
	return nil
}

// TableLossTag is the tagged field that has a TableLoss in JSON. It is in a topic's response to
// an IncrementalAlterConfigs that only validates, if one of our own clients has sent that.
// Kafka numbers its tags from 0.
const TableLossTag = 10_000

// TableDeletionTag is the tagged field that has a TableDeletion in JSON, in a topic of such a request. The response
// then counts the rows of that, since DeleteRecords and DeleteTopics cannot only validate.
const TableDeletionTag = 10_001

// TableLoss counts the rows of a TableRemoval.
type TableLoss struct {
	// Rows go at the table's next commit, out of TableRows.
	Rows      int64 `json:"rows"`
	TableRows int64 `json:"table_rows"`
	// Tombstones go later, each with the earlier rows of its key.
	Tombstones int64 `json:"tombstones"`
	// Erased are the rows that go then, with the tombstones' own. It is 0 if there were too many to read.
	// Tombstones may be too high then.
	Erased int64 `json:"erased,omitempty"`
	// Uncounted says why these numbers are not known, if rows may go.
	Uncounted string `json:"uncounted,omitempty"`
}

// MovedKeysWarning says what new partitions do to a table for which KeepsMovedKeys is true.
const MovedKeysWarning = "keys move to other partitions, and the topic's table, which has the mode upsert, then keeps their old rows beside the new ones. " +
	"A tombstone no longer deletes those, unless it is sent to the key's former partition"

// KeepsMovedKeys tells whether the table takes a key in another partition for another key.
func (t TopicTable) KeepsMovedKeys() bool { return t.Enabled() && t.Mode == ModeUpsert }

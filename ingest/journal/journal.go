package journal

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Record is one change of the slot's replicated map.
type Record struct {
	Key string
	// Value nil deletes the key.
	Value []byte
}

// size is what a record takes in a write.
func (r *Record) size() int { return len(r.Key) + len(r.Value) }

// Write is a list of records that change the map as one; of two with the same
// key the later holds.
type Write struct {
	// Number counts the writes of this coordinator, from 1.
	Number  uint64
	Records []Record
}

// A write is closed before it has more records or bytes than these, unless they
// are of one change.
const (
	WriteRecordsMax = 10_000
	WriteBytesMax   = 1 << 20
)

// Journal numbers what a coordinator writes, and keeps back what may not be known
// before it is written. Its owner calls Finish at the end of each call that it
// works on.
type Journal struct {
	// Sift, unless nil, sees the records of each write that is closed, and returns those to be written.
	Sift func([]Record) []Record

	made, written uint64
	records       []Record // of the write under way
	bytes         int
	prove         bool // the write under way is made also if it is empty
	writes        []Write
	held          []held // oldest first; those of the call under way last
	fresh         int    // how many those are
}

// held is what happens once a write is acknowledged, or with an error when it is
// not known whether it ever will be.
type held struct {
	after uint64
	do    func(*kerr.Error)
}

// Write adds records to what the call under way changes. Those of one call of Write
// change the map as one.
func (j *Journal) Write(records ...Record) {
	size := 0
	for i := range records {
		size += records[i].size()
	}
	if len(j.records) > 0 && (len(j.records)+len(records) > WriteRecordsMax || j.bytes+size > WriteBytesMax) {
		j.Seal()
	}
	j.records = append(j.records, records...)
	j.bytes += size
}

// Prove makes what waits for the call under way (Then) wait for a write of its own, if
// need be for an empty one: a leader that was deposed, and does not know, never has it
// acknowledged. So what it says of its state is true, and not what was.
func (j *Journal) Prove() { j.prove = true }

// Seal closes the write under way.
func (j *Journal) Seal() {
	if j.Sift != nil {
		j.records, j.bytes = j.Sift(j.records), 0
	}
	if len(j.records) == 0 && !j.prove {
		return
	}
	j.made++
	j.writes = append(j.writes, Write{Number: j.made, Records: j.records})
	j.records, j.bytes, j.prove = nil, 0, false
}

// Then calls do, once, when everything that has been written by the end of the call
// under way is acknowledged: with nil, or with why the coordinator ended before.
func (j *Journal) Then(do func(*kerr.Error)) {
	j.held = append(j.held, held{do: do})
	j.fresh++
}

// Finish ends a call.
func (j *Journal) Finish() {
	j.Seal()
	for i := len(j.held) - j.fresh; i < len(j.held); i++ {
		j.held[i].after = j.made
	}
	j.fresh = 0
	j.release()
}

func (j *Journal) release() {
	n := 0
	for n < len(j.held) && j.held[n].after <= j.written {
		j.held[n].do(nil)
		j.held[n] = held{}
		n++
	}
	if j.held = j.held[n:]; len(j.held) == 0 {
		j.held = nil
	}
}

// Writes takes the writes that were made since it was last asked, in order.
func (j *Journal) Writes() []Write {
	w := j.writes
	j.writes = nil
	return w
}

// Written tells that all writes up to number are acknowledged.
func (j *Journal) Written(number uint64) {
	if number > j.made {
		panic(fmt.Sprintf("journal: write %d is said to be written, and %d is the last one made", number, j.made))
	}
	j.written = max(j.written, number)
	j.release()
}

// End gives up what is not written: nobody knows which of it will last.
func (j *Journal) End(why *kerr.Error) {
	gone := j.held
	*j = Journal{Sift: j.Sift, made: j.made, written: j.made}
	for _, h := range gone {
		h.do(why)
	}
}

// FirstTransactions is where the state machine has the records of transactions: slot n of
// a cluster has those of its groups at n, and those of its transactions so much further up.
const FirstTransactions = 1024

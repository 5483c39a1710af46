package partition

import (
	"thermocline/metadata"
	"thermocline/tiering/format"
)

// topic is what a shard knows of a topic. cur is replaced, never changed.
type topic struct {
	cur   *topicState
	parts int // partitions here; the topic goes with the last one
}

type topicState struct {
	id       metadata.TopicID
	name     string
	config   map[string]string
	revision int64
}

// part is the live side of a partition: what is not replicated, and the
// current state.
type part struct {
	state *state
	topic *topic
	hw    int64
	gone  bool // deleted; marks and proposals may still point here
	// written counts the bytes of the batches that this process has applied. No snapshot has it.
	written int64
	// changed: listed in changes.
	changed bool
	hotAt   int // position in table.hot, -1 when the tail is empty
	// producerAt finds producers once there are more than a few.
	producerAt map[int64]int
	// The proposed state, private to the shard's goroutine: meaningful while
	// runPending > 0. runBad: an item failed in apply that Prepare had let
	// pass, so that all behind it will fail: nothing is taken until they have.
	runEnd     int64
	runPending int
	runBad     bool
	// runFrozen: a Freeze is in flight. What came behind it would be refused by apply, after a
	// producer with acks=1 has had its answer.
	runFrozen bool
	// appendTime is the LogAppendTime of the last such batch that was prepared here.
	appendTime int64
}

// state is the replicated part of a partition. It may be changed only through
// part.own, and is frozen once an image has it.
//
// Invariants, whenever the Set's lock is free: logStart <= tieredEnd <= logEnd,
// logStart <= part.hw <= logEnd, the tail's rows are contiguous and end at logEnd,
// the first of them begins at or before tieredEnd. coldFrom <= logStart,
// cleanedTo <= tieredEnd unless it has departed, cleanBytes <= coldBytes.
type state struct {
	gen       uint64
	key       Key
	ref       format.PartitionRef
	epochBase int32
	logStart  int64
	tieredEnd int64
	logEnd    int64
	epochs    []epochStart // of the tail; the first is in force at the tiered end
	tail      tail
	maxTime   int64 // largest timestamp in the tail; -1 when it is empty
	cold      cold
	producers producers
	// transactions is nil while none is open, or has its marker in the tail.
	transactions *transactions
	// loans are its stretches in former shards, from the log start on; replaced, never changed.
	loans    []format.Loan
	standing standing
	// heir is the shard that it has departed to; epochBase is then the one that it has there.
	heir   uint32
	shares shares
}

// epochStart says that leader epoch epoch begins at offset first.
type epochStart struct {
	epoch int32
	first int64
}

// own returns p's state for changing: a copy of its own if an image of an earlier
// generation has it.
func (p *part) own(gen uint64) *state {
	if p.state.gen != gen {
		c := *p.state
		c.gen = gen
		// Pages are replaced in this slice, so it may not be shared. Epochs and
		// chunks of the tail are only appended and cut, which an image does not see.
		c.producers.pages = append([]*producerPage(nil), c.producers.pages...)
		p.state = &c
	}
	return p.state
}

// raiseHW moves the high watermark up; it never goes back.
func (p *part) raiseHW(to int64) bool {
	if to <= p.hw {
		return false
	}
	p.hw = to
	return true
}

// push adds a row to the tail.
func (st *state) push(r TailRef) {
	st.tail.push(r)
	st.maxTime = max(st.maxTime, r.MaxTimestamp)
}

// append puts a batch at the log's end.
func (st *state) append(r TailRef) {
	st.push(r)
	st.logEnd = r.Last + 1
	if n := len(st.epochs); n == 0 || st.epochs[n-1].epoch < r.Epoch {
		st.epochs = append(st.epochs, epochStart{r.Epoch, r.First})
	}
}

// dropRows drops the first n rows of the tail.
func (st *state) dropRows(n int) {
	st.tail.dropFront(n)
	st.maxTime = -1
	if i := st.tail.findMax(0, st.logEnd); i >= 0 {
		st.maxTime = st.tail.at(i).MaxTimestamp
	}
}

// tailStart is the first offset of the tail; the log's end if that is empty.
func (st *state) tailStart() int64 {
	if st.tail.rows == 0 {
		return st.logEnd
	}
	return st.tail.at(0).First
}

// raiseTieredEnd moves the tiered end up, and drops epochs that end at or below it.
func (st *state) raiseTieredEnd(to int64) {
	st.tieredEnd = max(st.tieredEnd, to)
	n := 0
	for n+1 < len(st.epochs) && st.epochs[n+1].first <= st.tieredEnd {
		n++
	}
	if n > 0 {
		st.epochs = append([]epochStart(nil), st.epochs[n:]...)
	}
}

// leaderEpoch is the epoch under a leader of term. It stays at the largest int32
// rather than going back.
func (st *state) leaderEpoch(term uint64) int32 {
	const most = 1<<31 - 1
	if term > most || int64(st.epochBase)+int64(term) > most {
		return most
	}
	return st.epochBase + int32(term)
}

// hwAt computes the high watermark from the rows, if the shard's bound is hw.
func (st *state) hwAt(hw uint64) int64 {
	n := st.tail.findIndexAfter(hw)
	if n > 0 {
		return st.tail.at(n-1).Last + 1
	}
	if st.tail.rows == 0 {
		return st.logEnd
	}
	return max(st.logStart, st.tieredEnd)
}

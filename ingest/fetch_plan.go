package ingest

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/index"
	"thermocline/ingest/acl"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/wal/batch"
)

// recordSource is where a partition's answer comes from. It keeps no View: a fetch may
// wait for long.
type recordSource struct {
	target
	upTo int64 // the bound: HW, or LSO for read_committed
	refs []partition.TailRef
	cold *coldRead
}

// fetchPlan decides for the partitions of a fetch what to answer, each time that it
// looks. It reads no stored bytes: what must be read from the store, or asked of others,
// goes on beside it, wakes the fetch when it is done, and is taken over by the next look.
type fetchPlan struct {
	srv         *fetchHandler
	r           *wire.Request
	ctx         context.Context
	ask         fetchAsk
	session     *fetchSession // nil without one; its turn is held
	incremental bool
	parts       []*fetchPart
	start       int // the partition that comes first
	began       time.Time
	moves       patience      // with partitions that are between two shards
	wake        chan struct{} // a cold read or a question is done

	seen      fetchLook
	questions questions
	cold      []*coldRead
	places    *placement
	live      []metadata.Broker // as of this look; for clients that have a rack
	word      leadersWord       // on a broker without shards
	sent      *sentAway         // of the connection
}

func (plan *fetchPlan) signal() {
	select {
	case plan.wake <- struct{}{}:
	default:
	}
}

// fetchLook is what one look at a fetch's partitions has found.
type fetchLook struct {
	results   []*fetched
	topic     foundTopic // the last one
	planned   int        // bytes of results, those that cold reads have brought included
	urgent    bool       // an error, or something else that the client must know at once
	left      bool       // there are records that this answer has no room for: waiting brings none of them
	under     int        // cold reads and questions under way
	moving    target     // a partition that is between two shards, if it has a replica
	short     bool       // a cold read found no room
	soon      time.Time  // when what may still go away is an error; zero if there is none
	unwatched int        // partitions that cannot be subscribed to
	// served is the position behind which the session's next fetch begins, or -1: the first
	// partition with data, or the last from the store before which all have had their turn.
	served int
}

// look goes over the partitions once, from a start that moves, and decides for
// each what to answer. It reads no stored bytes. Cold reads that an earlier
// look has started are taken over. In the last look, what is still under way
// counts as nothing, and takes no room from others.
func (plan *fetchPlan) look(last bool) {
	defer plan.r.Worked(plan.r.Working())
	l := &plan.seen
	*l = fetchLook{results: l.results[:0], served: -1, unwatched: l.unwatched}
	remaining, reserved := plan.ask.maxBytes, false
	if plan.ask.rack != "" { // once, not for each partition
		plan.live = plan.srv.cluster.Brokers()
	}
	passed := false // a partition that has records was not read
	var scratch fetched
	for n := range plan.parts {
		at := (plan.start + n) % len(plan.parts)
		p := plan.parts[at]
		scratch = newFetched(p)
		f := &scratch
		waits := plan.examine(f, min(remaining, max(int(p.maxBytes), 0)), plan.ask.minOne && l.planned == 0 && !reserved)
		if waits && !last {
			reserved = true
			remaining = max(remaining-int(p.maxBytes), 0)
		}
		remaining = max(remaining-f.bytes, 0)
		l.planned += f.bytes
		if l.served < 0 && (f.bytes > 0 || waits) || f.bytes > 0 && f.where.cold != nil && !passed {
			l.served = at
		}
		passed = passed || f.bytes == 0 && !waits && f.part.offset < f.where.upTo
		urgent := f.urgent() && !waits && !plan.passes(f)
		f.news = f.bytes > 0 || f.urgent() || !p.told || p.toldHW != f.hw || p.toldLSO != f.lso || p.toldFrom != f.logStart
		l.urgent = l.urgent || urgent
		if f.news || !plan.incremental {
			kept := scratch
			l.results = append(l.results, &kept)
		}
	}
	if plan.session != nil {
		plan.session.quiet = l.planned == 0 && !l.urgent && l.under == 0 && !l.short && !l.left && l.soon.IsZero()
		plan.session.looked = time.Now()
	}
}

// urgent tells whether a client must know of this at once.
func (f *fetched) urgent() bool {
	return f.err != 0 || f.preferred >= 0 || f.divergingEnd >= 0 || f.divergingEpoch >= 0
}

// passes tells whether an error may still go away: a partition that was created
// just now is not in its shard's state yet. An error of the store goes to the
// client after a pause, since it asks again at once.
func (plan *fetchPlan) passes(f *fetched) bool {
	var at time.Time
	switch {
	case f.err == kerr.UnknownTopicOrPartition.Code && f.where.replica != nil:
		at = plan.began.Add(fetchCreationWait)
	case f.err == kerr.KafkaStorageError.Code:
		at = plan.began.Add(storageErrorPause)
	}
	return plan.later(at)
}

// later has the fetch look again at that time, and not be answered for want of time
// before; false if the time has come.
func (plan *fetchPlan) later(at time.Time) bool {
	if !time.Now().Before(at) {
		return false
	}
	if plan.seen.soon.IsZero() || at.Before(plan.seen.soon) {
		plan.seen.soon = at
	}
	return true
}

// examine fills in one partition's answer. waits: something is under way that may
// bring records.
func (plan *fetchPlan) examine(f *fetched, maxBytes int, minOne bool) (waits bool) {
	var v partition.View
	err := plan.locate(f, &v)
	if err == nil {
		waits, err = plan.bounds(f, &v)
	}
	if err == nil && !waits && !f.urgent() && f.part.offset < f.where.upTo {
		waits, err = plan.source(f, &v, maxBytes, minOne)
	}
	if err != nil {
		f.err = fetchCode(err)
		f.hw, f.lso, f.logStart = -1, -1, -1
		if errors.Is(err, partition.ErrMoving) {
			plan.seen.moving = f.where.target
		} else if f.err == kerr.NotLeaderForPartition.Code || f.err == kerr.FencedLeaderEpoch.Code {
			plan.leaderOf(f)
		}
	}
	if waits {
		plan.seen.under++
	}
	return waits
}

// fetchCode is code for a partition of a fetch: what consumers do not expect there
// ends some of them (Java's), where KAFKA_STORAGE_ERROR makes them try again.
func fetchCode(err error) int16 {
	if c := code(err); c != kerr.RequestTimedOut.Code {
		return c
	}
	return kerr.KafkaStorageError.Code
}

// locate finds the partition's replica and takes the one View that the whole
// answer is made from.
func (plan *fetchPlan) locate(f *fetched, v *partition.View) error {
	p := f.part
	row, err := plan.topic(p)
	if err != nil {
		return err
	}
	if plan.session != nil && (p.watching != row.ID || p.watchedIn != row.ShardOf(p.partition)) {
		plan.session.watched = false // the topic was made anew, or the partition has moved
	}
	if plan.srv.cfg.Leaders != nil {
		return plan.locateStored(f, row, v)
	}
	if f.where.target, err = plan.srv.locate(row, p.partition); err != nil {
		return err
	}
	if !plan.mayServe(&f.where.target) {
		return kerr.NotLeaderForPartition
	}
	now, ok := f.where.replica.State().View(f.where.key)
	if !ok {
		// Only a leader knows that it is not there: another replica may be behind.
		return cmp.Or(f.where.leads(), f.where.missing())
	}
	*v = now
	return nil
}

// topic finds a partition's topic, if the client may read it. Each look asks anew, once for
// partitions that follow each other: a right that is taken away ends sessions and long polls too.
func (plan *fetchPlan) topic(p *fetchPart) (*metadata.Topic, error) {
	if plan.ask.impostor {
		return nil, kerr.TopicAuthorizationFailed
	}
	last := &plan.seen.topic
	if last.of == nil || last.of.topic != p.topic || last.of.topicID != p.topicID {
		last.of = p
		last.row, last.err = plan.srv.topicFor(plan.r, acl.Read, p.topic, p.topicID, plan.ask.version >= firstFetchIDs)
	}
	return last.row, last.err
}

// foundTopic is what was found for a partition.
type foundTopic struct {
	of  *fetchPart
	row *metadata.Topic
	err error
}

// mayServe: the leader serves everyone, also while it is new and may not tell
// the log's end yet; a follower serves clients that know of followers, while
// it keeps up with a leader: else its clients would wait for records in vain. For
// the same reason one that is out of service serves nobody.
func (plan *fetchPlan) mayServe(t *target) bool {
	l := t.replica.Leadership()
	if l.Ready || plan.ask.version >= followerFetch && l.Leader != 0 && !l.Behind {
		return true
	}
	if t.replica.Failed() != nil {
		return false
	}
	leader, _, ok := plan.srv.cluster.Leader(t.shard)
	return ok && leader == plan.srv.cluster.Self()
}

// bounds applies the rules about epochs and offsets.
func (plan *fetchPlan) bounds(f *fetched, v *partition.View) (waits bool, err error) {
	if plan.srv.cfg.Leaders != nil {
		return false, plan.storedBounds(f, v)
	}
	p := f.part
	if err := checkEpoch(p.leaderEpoch, v); err != nil {
		return false, err
	}
	leads := f.where.replica.Leadership().Ready
	if err := checkOffset(p.offset, v, leads); err != nil {
		if p.offset > v.LogEnd && errors.Is(err, kerr.OffsetOutOfRange) {
			return plan.surelyLeads(f)
		}
		return false, err
	}
	f.hw, f.lso, f.logStart, f.committed = v.HW, v.LSO, v.LogStart, plan.ask.committed
	f.where.upTo = v.HW
	if f.committed {
		f.where.upTo = v.LSO
	}
	if !plan.toReader(f, v) && leads {
		plan.preferred(f, v)
	}
	if p.lastEpoch < 0 || f.preferred >= 0 {
		return false, nil
	}
	found, end, known := v.EpochEnd(p.lastEpoch)
	if !known {
		t := f.where.target
		q := plan.question(questionKey{part: p}, func(ctx context.Context, q *question) {
			var v partition.View
			q.epoch, q.end, q.err = plan.srv.epochEnd(ctx, &t, &v, p.lastEpoch)
		})
		if !q.done.Load() {
			return true, kerr.KafkaStorageError
		}
		if found, end, err = q.epoch, q.end, q.err; err != nil {
			return false, err
		}
	}
	mayBeGone := !known && v.MayHaveGaps() // the store forgets an epoch with its last record
	if found < p.lastEpoch && !mayBeGone || end < p.offset {
		f.divergingEpoch, f.divergingEnd = found, end
	}
	return false, nil
}

// question is something that must be asked before a partition can be judged. The
// other partitions do not wait for it.
type question struct {
	done  atomic.Bool
	err   error
	epoch int32
	end   int64
}

// questions are those of one fetch.
type questions struct {
	all   map[questionKey]*question
	under atomic.Int32 // those under way
}

// questionKey is what a question is about: a partition, or a shard's leadership.
type questionKey struct {
	part  *fetchPart
	shard metadata.ShardID
}

// question returns what was asked in an earlier look, or asks.
func (plan *fetchPlan) question(key questionKey, ask func(context.Context, *question)) *question {
	asked := &plan.questions
	q := asked.all[key]
	if q != nil {
		if !q.done.Load() {
			plan.later(plan.began.Add(questionPause))
		}
		return q
	}
	plan.later(plan.began.Add(questionPause))
	if asked.under.Load() >= maxColdPerFetch {
		return &question{} // the next answer wakes the fetch, and makes room
	}
	if asked.all == nil {
		asked.all = map[questionKey]*question{}
	}
	q = &question{}
	asked.all[key] = q
	asked.under.Add(1)
	plan.srv.wire.Go(func() {
		ctx, cancel := context.WithTimeout(plan.ctx, validateWait)
		defer cancel()
		ask(ctx, q)
		q.done.Store(true)
		asked.under.Add(-1)
		plan.signal()
	})
	return q
}

// surelyLeads: an offset above the log's end is out of range only if this replica
// leads beyond doubt: one that was deposed without knowing it would send consumers
// elsewhere in the log. Until a quorum has said so, the offset is not available.
func (plan *fetchPlan) surelyLeads(f *fetched) (waits bool, err error) {
	replica := f.where.replica
	q := plan.question(questionKey{shard: f.where.shard}, func(ctx context.Context, q *question) { q.err = confirm(ctx, replica) })
	switch {
	case !q.done.Load():
		return true, kerr.OffsetNotAvailable
	case q.err != nil:
		return false, kerr.OffsetNotAvailable
	}
	return false, kerr.OffsetOutOfRange
}

// elsewhere is a broker whose replica of the partition keeps up with this one, for
// a client that may be sent there; -1 if there is none.
func (plan *fetchPlan) elsewhere(f *fetched) int32 {
	row, ok := plan.srv.cluster.Shard(f.where.shard)
	if !ok || plan.ask.version < followerFetch {
		return -1
	}
	for _, r := range row.Replicas {
		if b, live := plan.srv.broker(int32(r.Broker), plan.r.Listener()); live && b.ID != plan.srv.cluster.Self() && f.where.replica.Follows(r.ID) {
			return int32(b.ID)
		}
	}
	return -1
}

// checkEpoch compares a client's idea of the leader epoch with ours.
func checkEpoch(asked int32, v *partition.View) error {
	switch {
	case asked < 0 || asked == v.Epoch:
		return nil
	case asked < v.Epoch:
		return kerr.FencedLeaderEpoch
	}
	return kerr.UnknownLeaderEpoch
}

// checkOffset: out of range is only what lies below the log start or above
// what can exist. Up to the log's end a fetch waits for the high watermark;
// whether there is anything above, only a leader knows that is sure of the
// log's end: others say that the offset is not available yet.
func checkOffset(offset int64, v *partition.View, leads bool) error {
	switch {
	case offset < v.LogStart:
		return kerr.OffsetOutOfRange
	case offset <= v.LogEnd:
		return nil
	case leads && v.LatestKnown:
		return kerr.OffsetOutOfRange
	}
	return kerr.OffsetNotAvailable
}

// preferred sends a consumer to a replica in its own rack that keeps up (KIP-392). One that
// comes back for the same records in the store is served here: that replica may lack the store.
func (plan *fetchPlan) preferred(f *fetched, v *partition.View) {
	rack := plan.ask.rack
	if rack == "" || plan.ask.version < followerFetch {
		return
	}
	self := plan.srv.cluster.Self()
	if b, ok := brokerOf(plan.live, self); !ok || b.Rack == rack {
		return
	}
	row, ok := plan.srv.cluster.Shard(f.where.shard)
	if !ok {
		return
	}
	for _, r := range row.Replicas {
		if b, live := brokerOf(plan.live, r.Broker); live && plan.inRack(&b) && b.ID != self && f.where.replica.Follows(r.ID) {
			// Where the rack has a reader, sent remembers that one.
			_, hasReader := plan.readerOf(f)
			remembered := f.part.offset < min(v.TieredEnd, f.where.upTo) && !hasReader
			if !remembered || plan.sent.away(f.where.key, f.part.offset, int32(b.ID), plan.began, 0) {
				f.preferred = int32(b.ID)
			}
			return
		}
	}
}

// source decides where the offset is: in the store below the tiered end, else
// in the tail.
func (plan *fetchPlan) source(f *fetched, v *partition.View, maxBytes int, minOne bool) (waits bool, err error) {
	w, offset := &f.where, f.part.offset
	if offset < v.TieredEnd {
		return plan.fromStore(f, v, maxBytes, minOne)
	}
	w.refs = v.Served(offset, maxBytes, minOne, w.upTo)
	end := offset
	for i := range w.refs {
		f.bytes += int(w.refs[i].Len)
		end = w.refs[i].Last + 1
	}
	if f.committed {
		f.aborted = v.Aborted(offset, end)
	}
	plan.seen.left = plan.seen.left || end < w.upTo
	return false, nil
}

// fromStore takes over a cold read, or starts one.
func (plan *fetchPlan) fromStore(f *fetched, v *partition.View, maxBytes int, minOne bool) (waits bool, err error) {
	reads, key := plan.srv.coldReads, coldPlace{f.where.key, f.part.offset, plan.ask.committed}
	var c *coldRead
	for _, r := range plan.cold {
		if r.key == key {
			c = r
		}
	}
	l, want, roomless := &plan.seen, maxBytes, maxBytes == 0 && !minOne
	if c == nil && (roomless || len(plan.cold) >= maxColdPerFetch) {
		// What is in the cache does not wait behind what is not: it would be dropped unread.
		want = min(int(f.part.maxBytes), plan.ask.maxBytes-l.planned)
		if want <= 0 || len(plan.cold) >= maxColdPerFetch+maxReadyPerFetch || !plan.srv.cold.Ready(indexPartition(v), f.part.offset) {
			// If nothing is there yet, the first read that is done wakes the fetch.
			l.left = l.left || roomless && l.planned > 0
			return false, nil
		}
	}
	if c == nil {
		c = reads.join(plan, v, &f.where.target, key, index.ReadRequest{
			Partition: indexPartition(v), Offset: f.part.offset, Committed: plan.ask.committed,
			MaxBytes: want, MinOne: true, Tentative: true, UpTo: min(f.where.upTo, v.TieredEnd),
			HideGaps: metadata.FirstEpochBase(f.where.row.Config) > 0,
		})
		if c == nil {
			plan.seen.short = true
			plan.later(plan.began.Add(coldPatience))
			return false, nil
		}
		plan.cold = append(plan.cold, c)
	}
	data, err, done := reads.result(c)
	if err != nil { // it leaves its place to others
		plan.cold = slices.DeleteFunc(plan.cold, func(r *coldRead) bool { return r == c })
		reads.leave(plan, c)
	}
	if !done || err != nil {
		return !done, err
	}
	f.where.cold = c
	f.pieces, f.bytes, f.aborted = data.Pieces, data.Bytes, data.Aborted
	if data.Bytes > maxBytes {
		f.pieces, f.bytes = cutBatches(data.Pieces, maxBytes, minOne)
	}
	plan.seen.left = plan.seen.left || f.bytes < data.Bytes || data.NextOffset < f.where.upTo
	return false, nil
}

// batchHead is what eachBatch tells of a batch.
type batchHead struct {
	at, size int
	codec    batch.Codec
	last     int64 // offset
}

// eachBatch calls fn with each whole batch in pieces, which may cut batches anywhere,
// until it returns false.
func eachBatch(pieces [][]byte, fn func(batchHead) bool) {
	const lengthAt, attributesAt, deltaAt = 8, 21, 23
	var head [deltaAt + 4]byte
	first, all := 0, 0 // offset of pieces[0], and of their end
	for _, p := range pieces {
		all += len(p)
	}
	for at := 0; at+len(head) <= all; {
		for first+len(pieces[0]) <= at {
			first += len(pieces[0])
			pieces = pieces[1:]
		}
		n := copy(head[:], pieces[0][at-first:])
		for i := 1; n < len(head); i++ {
			n += copy(head[n:], pieces[i])
		}
		size := 12 + int(binary.BigEndian.Uint32(head[lengthAt:]))
		last := int64(binary.BigEndian.Uint64(head[:])) + int64(binary.BigEndian.Uint32(head[deltaAt:]))
		if at+size > all || !fn(batchHead{at, size, batch.Codec(head[attributesAt+1] & 7), last}) {
			return
		}
		at += size
	}
}

// cutBatches returns the whole batches that fit into maxBytes, the first one in any
// case if minOne.
func cutBatches(pieces [][]byte, maxBytes int, minOne bool) ([][]byte, int) {
	end := 0
	eachBatch(pieces, func(b batchHead) bool {
		if b.at+b.size > maxBytes && (b.at > 0 || !minOne) {
			return false
		}
		end = b.at + b.size
		return true
	})
	var out [][]byte
	for left := end; left > 0; pieces = pieces[1:] {
		p := pieces[0][:min(len(pieces[0]), left)]
		out = append(out, p)
		left -= len(p)
	}
	return out, end
}

// leaderOf fills in who leads, for KIP-951.
func (plan *fetchPlan) leaderOf(f *fetched) {
	if plan.places == nil {
		plan.places = newPlacement(plan.srv.on(plan.r.Listener()))
	}
	if leader, epoch, ok := plan.srv.leaderHint(plan.places, f.where.row, f.where.key.Partition); ok && plan.ask.version >= 12 {
		f.leader, f.leaderEpoch = leader, epoch
	}
}

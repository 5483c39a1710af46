package fetch

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/index"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/wal/shard"
)

// rules plan single partitions, for one pass.
type rules struct {
	partitions *backend.Partitions
	req        *request
	router     router
	placement  *backend.Placement // made for the first leader hint
	// inStep is set if topics' drifts apply. A share group keeps no order.
	inStep bool
}

func (h *Handler) newRules(req *request) rules {
	return rules{partitions: h.o.Partitions, req: req, router: newRouter(h.o.Partitions.Cluster, h.visits, req), inStep: !req.probe}
}

// apply fills in the result of a located partition: an error, another broker to fetch from, a
// diverging epoch, or the records to send. It returns the error that it has put into the result.
func (r *rules) apply(loc *location, res *result, room budget, work *background) (ahead outlook, err error) {
	switch {
	case loc.err != nil:
		err = loc.err
	case loc.Replica == nil:
		err = r.checkOnReader(loc, res)
	default:
		ahead, err = r.checkOnReplica(loc, res, work)
	}

	switch {
	case err != nil, res.needsAction(), !res.hasUnread():
	case loc.request.offset < loc.view.TieredEnd:
		ahead, err = r.fromStore(loc, res, work)
		if err != nil && loc.Replica == nil { // Only this reader may have lost the store.
			r.router.refuse(loc)
			err = r.sendToLeader(loc, res)
		}
	default:
		ahead = r.fromTail(loc, res, room)
	}

	if err != nil {
		r.fail(res, err)
	}
	if res.needsAction() && !ahead.pending {
		ahead.holdUntil = r.holdError(res)
		ahead.urgent = ahead.holdUntil.IsZero()
	}
	return ahead, err
}

// checkOnReplica checks the client's epochs and offset against a replica, and may redirect it.
// While a check is pending, it returns the error that the client gets if the time runs out.
func (r *rules) checkOnReplica(loc *location, res *result, work *background) (outlook, error) {
	want, v := loc.request, &loc.view
	if err := backend.CheckEpoch(want.leaderEpoch, v); err != nil {
		return outlook{}, err
	}

	leads := loc.Replica.Leadership().Ready
	if loc.Topic.HasSlots() {
		r.partitions.Offsets.Read(loc.Replica, loc.Key)
	}

	switch {
	case want.offset < v.LogStart:
		return outlook{}, kerr.OffsetOutOfRange
	case want.offset <= v.LogEnd: // Above the high watermark the fetch just waits.
	case leads && v.LatestKnown:
		return r.confirmOutOfRange(loc, work)
	default:
		return outlook{}, kerr.OffsetNotAvailable
	}

	r.setBounds(res, v)
	res.preferred = r.router.redirect(loc, inStore(loc, res), leads)
	if want.lastEpoch < 0 || res.preferred >= 0 {
		return outlook{}, nil
	}
	return r.checkDivergence(loc, res, work)
}

// checkOnReader lets a reader serve what is in the store. For everything else, errors and open
// transactions included, it sends the consumer back to the leader, which alone can decide.
func (r *rules) checkOnReader(loc *location, res *result) error {
	want, v := loc.request, &loc.view
	if v.Manifest != nil {
		r.setBounds(res, v)
	}

	valid := backend.CheckEpoch(want.leaderEpoch, v) == nil && want.offset >= v.LogStart
	if valid && inStore(loc, res) && !r.router.handsOver(loc) {
		return nil
	}
	return r.sendToLeader(loc, res)
}

func (r *rules) sendToLeader(loc *location, res *result) error {
	leader, _, known := r.partitions.Cluster.Leader(loc.Shard)
	if !known {
		return kerr.NotLeaderForPartition
	}
	res.preferred = int32(leader)
	return nil
}

func (r *rules) setBounds(res *result, v *partition.View) {
	res.bounds = bounds{hw: v.HW, lso: v.LSO, logStart: v.LogStart}
	res.committed = r.req.committed
	res.end = v.HW
	if res.committed {
		res.end = v.LSO
	}
}

// inStore tells whether the client's next record can be read, and is in the object store.
func inStore(loc *location, res *result) bool {
	return res.hasUnread() && loc.request.offset < loc.view.TieredEnd
}

// confirmOutOfRange calls an offset above the log's end out of range only once a quorum has
// confirmed the leader. One that was deposed without knowing it would make consumers reset
// an offset that the new leader has.
func (r *rules) confirmOutOfRange(loc *location, work *background) (outlook, error) {
	replica := loc.Replica

	confirmed, done := work.check(checkKey{shard: loc.Shard}, func(ctx context.Context) checkResult {
		return checkResult{err: backend.ConfirmLeader(ctx, replica)}
	})

	switch {
	case !done:
		return r.checkPending(), kerr.OffsetNotAvailable
	case confirmed.err != nil:
		return outlook{}, kerr.OffsetNotAvailable
	}

	// The confirmation waits for records that were acknowledged before their commit, and may have ended since loc was taken.
	if now, ok := replica.State().View(loc.Key); ok && loc.request.offset <= now.LogEnd {
		return r.checkPending(), kerr.OffsetNotAvailable
	}
	return outlook{}, kerr.OffsetOutOfRange
}

// checkDivergence reports where the client's last epoch ends, if it has read beyond that (KIP-320).
func (r *rules) checkDivergence(loc *location, res *result, work *background) (outlook, error) {
	lastEpoch := loc.request.lastEpoch
	epoch, end, inView := loc.view.EpochEnd(lastEpoch)
	if !inView {
		partitions, target := r.partitions, loc.Target
		stored, done := work.check(checkKey{partition: loc.request}, func(ctx context.Context) (c checkResult) {
			var v partition.View
			c.epoch, c.end, c.err = partitions.EpochEnd(ctx, &target, &v, lastEpoch)
			return c
		})
		if !done {
			return r.checkPending(), kerr.KafkaStorageError
		}
		if stored.err != nil {
			return outlook{}, stored.err
		}
		epoch, end = stored.epoch, stored.end
	}

	// The store forgets an epoch with its last record, so after compaction an older one proves nothing.
	mayBeCompacted := !inView && loc.view.MayHaveGaps()
	unknownEpoch := epoch < lastEpoch && !mayBeCompacted
	if unknownEpoch || end < loc.request.offset {
		res.diverging = epochEnd{epoch: epoch, end: end}
	}
	return outlook{}, nil
}

// mayHaveGapBatches tells a partition that was mirrored, or may have skipped offsets after a loss. Each
// restore and recovery raises the term, and so the leader epoch.
func mayHaveGapBatches(loc *location) bool {
	return metadata.FirstEpochBase(loc.Topic.Config) > 0 || int64(loc.view.Epoch) >= int64(shard.FirstTerm(1))
}

func (r *rules) checkPending() outlook {
	return outlook{pending: true, holdUntil: r.req.until(checkWait)}
}

// fromTail picks the batches that fit. Load reads them later.
func (r *rules) fromTail(loc *location, res *result, room budget) outlook {
	offset := loc.request.offset
	res.tail = loc.view.Served(offset, room.limit(loc.request), room.minOne, res.end)

	next := offset
	for i := range res.tail {
		res.bytes += int(res.tail[i].Len)
		next = res.tail[i].Last + 1
	}

	if res.committed {
		res.aborted = loc.view.Aborted(offset, next)
	}
	return outlook{full: next < res.end}
}

// fromStore uses the partition's part of the fetch's cold read if that has finished, and asks for one otherwise.
func (r *rules) fromStore(loc *location, res *result, work *background) (outlook, error) {
	key := coldKey{partition: loc.Key, offset: loc.request.offset}
	if work.read != nil && !work.ready {
		return outlook{}, nil
	}

	var answer *index.Answer
	if work.ready {
		answer = work.answer(key)
	}

	switch {
	case answer == nil:
		work.wish.add(key, loc.Topic, r.coldRead(loc, res))
		return outlook{}, nil
	case answer.Data == nil: // It has its turn in a later fetch, unless the store is late.
		return outlook{full: answer.Err == nil && work.read.stalledUntil.IsZero()}, answer.Err
	}

	data := answer.Data
	res.cold = data
	res.pieces = data.Pieces
	res.bytes = data.Bytes
	res.aborted = data.Aborted
	if data.InFiles() {
		res.files, res.bytes, res.filesEnd = data.Files(data.Bytes, false)
	}
	return outlook{full: data.NextOffset < res.end}, nil
}

func (r *rules) coldRead(loc *location, res *result) index.FetchRead {
	read := index.FetchRead{Key: loc.Key, ReadRequest: index.ReadRequest{
		Partition: backend.ColdPart(&loc.view),
		Offset:    loc.request.offset,
		Committed: r.req.committed,
		MaxBytes:  int(loc.request.maxBytes),
		Files:     r.req.takesFiles,
		UpTo:      min(res.end, loc.view.TieredEnd),
		HideGaps:  mayHaveGapBatches(loc),
	}}

	if read.HideGaps && r.req.needsRecords {
		read.Files = false // Its batches must be looked at.
	}
	if read.Committed {
		read.AbortedInTail = loc.view.Aborted(read.Offset, read.UpTo)
	}
	if r.inStep {
		read.MaxDrift = settings.MaxDrift(loc.Topic.Config)
	}
	return read
}

// fail puts an error into a result, with the current leader where the client needs one (KIP-951).
func (r *rules) fail(res *result, err error) {
	res.err = kafkaerr.Code(err)
	res.bounds = noBounds
	switch res.err {
	case kerr.RequestTimedOut.Code:
		// Java's consumer stops at this code, and retries after a storage error.
		res.err = kerr.KafkaStorageError.Code
	case kerr.NotLeaderForPartition.Code, kerr.FencedLeaderEpoch.Code:
		if r.req.version < leaderVersion || errors.Is(err, partition.ErrMoving) {
			return
		}

		if r.placement == nil {
			r.placement = backend.NewPlacement(r.partitions.On(r.req.wire.Listener()))
		}
		if id, epoch, ok := r.partitions.LeaderHint(r.placement, res.target.Topic, res.partition); ok {
			res.leader = currentLeader{id: id, epoch: epoch}
		}
	}
}

// holdError returns until when an error is kept from the client, or the zero time. A partition
// that was just created may still appear, and after a storage error the client would retry at once.
func (r *rules) holdError(res *result) time.Time {
	switch {
	case res.err == kerr.UnknownTopicOrPartition.Code && res.target.Replica != nil:
		return r.req.until(creationWait)
	case res.err == kerr.KafkaStorageError.Code:
		return r.req.until(storageErrorPause)
	}
	return time.Time{}
}

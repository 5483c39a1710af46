package fetch

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/partition"
	"thermocline/ingest/partition/delivery"
	"thermocline/ingest/quota"
	"thermocline/ingest/wire"
)

// recordLimitMode is the acquire mode in which max_records is exact.
const recordLimitMode = 1

// FetchAPI returns the row of ShareFetch for the table of API keys. Version 2 adds renewals and the
// acquire mode.
func (s *Shares) FetchAPI() wire.API {
	api := wire.API{Key: 78, Name: "ShareFetch", Min: 1, Max: 2, EntryBytes: shareFetchEntryBytes}
	return wire.Handle(api, kmsg.NewPtrShareFetchRequest, s.handleFetch)
}

func (s *Shares) handleFetch(r *wire.Request, msg *kmsg.ShareFetchRequest) {
	r.Trace(s.h.o.Tracer)

	req, err := s.begin(r, msg.GroupID, msg.MemberID)
	var f *shareFetch
	if err == nil {
		f, err = req.startFetch(msg)
	}
	req.response.err = err

	r.Go(func() {
		// The partitions of the session are bounded, but not those that acknowledgements make up. With
		// such a one the request does not wait for records, and stays charged.
		if !req.response.hasFailedAck() {
			r.Forget()
		}

		req.awaitWrites()
		req.settleLastAttempt()

		var held loaded
		if f != nil {
			held = f.run()
		}

		e := encoder{flexible: true}
		begun := s.h.beginEncoding(r, &e)
		req.encodeFetch(&e)
		out := s.h.endEncoding(r, &e, begun)
		r.FinishEncoded(out.head, out.rest, out.restSize, s.h.holdUntilSent(r, held))
	})
}

// startFetch does what cannot wait: the session's step and the acknowledgements. It returns nil if
// nothing is to be fetched.
func (r *shareRequest) startFetch(msg *kmsg.ShareFetchRequest) (*shareFetch, error) {
	named, forgotten, acks := sharePartitionsOf(msg)

	var session *shareSession
	var err error
	switch epoch := msg.ShareSessionEpoch; {
	case msg.IsRenewAck && msg.MaxBytes|msg.MinBytes|msg.MaxRecords|msg.MaxWaitMillis != 0:
		err = invalidShareRequest("a request that renews locks must have max_bytes, min_bytes, max_records and max_wait_ms of 0")
	case msg.ShareAcquireMode < 0 || msg.ShareAcquireMode > recordLimitMode:
		err = invalidShareRequest("expected the acquire mode 0 or 1, found %d", msg.ShareAcquireMode)
	case epoch != openEpoch:
		session, err = r.sessions.resume(r.shareMember, epoch)
	case len(acks) > 0:
		err = invalidShareRequest("a request that opens a share session cannot acknowledge records")
	default:
		session, err = r.openSession()
	}

	var keys []partition.Key
	if err == nil && msg.ShareSessionEpoch != closeEpoch {
		keys, err = r.updateSession(session, named, forgotten)
	}
	if err != nil {
		return nil, err
	}

	r.session = session
	r.acknowledge(acks, msg.IsRenewAck)

	switch msg.ShareSessionEpoch {
	case closeEpoch:
		r.closeSession(session)
	case openEpoch:
		for _, key := range keys {
			r.response.partition(key)
		}
	}

	if msg.IsRenewAck || len(keys) == 0 {
		return nil, nil
	}
	return r.newFetch(msg, keys), nil
}

func (r *shareRequest) newFetch(msg *kmsg.ShareFetchRequest, keys []partition.Key) *shareFetch {
	want := delivery.Want{Member: r.member, Records: int(msg.MaxRecords), Exact: msg.ShareAcquireMode == recordLimitMode}
	wait := min(max(time.Duration(msg.MaxWaitMillis)*time.Millisecond, 0), maxWait)
	if msg.MaxRecords <= 0 || msg.MaxBytes <= 0 {
		// It asks for nothing, but still makes the group begin in its partitions.
		want.Records, wait = 0, 0
	}

	now := time.Now()
	req := &request{
		wire:      r.wire,
		ctx:       r.wire.Context(),
		conn:      r.h.o.Conn(r.wire),
		version:   sessionVersion, // Later ones add redirects and leader hints.
		committed: r.settings.ReadCommitted,
		minBytes:  int(msg.MinBytes),
		began:     now,
		deadline:  now.Add(wait),
	}
	req.maxBytes, req.minOne = r.wire.Allowance(quota.Fetch, min(max(int(msg.MaxBytes), 0), r.h.o.MaxBytes))

	work := r.h.newBackground(req)
	return &shareFetch{shareRequest: r, sleeper: sleeper{req: req, finished: work.done}, keys: keys, want: want, work: work}
}

func sharePartitionsOf(msg *kmsg.ShareFetchRequest) (named, forgotten []partition.Key, acks []partitionAcks) {
	for _, t := range msg.Topics {
		for _, p := range t.Partitions {
			key := partition.Key{Topic: t.TopicID, Partition: p.Partition}
			named = append(named, key)
			if len(p.AcknowledgementBatches) == 0 {
				continue
			}

			batches := make([]ackBatch, len(p.AcknowledgementBatches))
			for i, b := range p.AcknowledgementBatches {
				batches[i] = ackBatch(b)
			}
			acks = append(acks, partitionAcks{key: key, batches: batches})
		}
	}

	for _, t := range msg.ForgottenTopicsData {
		for _, p := range t.Partitions {
			forgotten = append(forgotten, partition.Key{Topic: t.TopicID, Partition: p})
		}
	}
	return named, forgotten, acks
}

package replay

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"slices"

	"thermocline/index"
	"thermocline/wal/batch"
)

const (
	// mergeBytes of records that wait for their turn are kept in memory, and the others in files.
	mergeBytes = 48 << 20
	// readsHeld is how many reads of a partition may wait. With two, partitions that are
	// used up at about the same pace are refilled together.
	readsHeld = 2
	// refillBytes are read for all low partitions together.
	refillBytes = 16 << 20
)

// Merge is Run in the order of time. The next record is always that of the partition whose next
// record has the lowest timestamp; among equals, that of the first topic by name and its lowest partition.
func (s Several) Merge(ctx context.Context, out Output) (Disorder, error) {
	return s.merge(ctx, out, mergeBytes)
}

func (s Several) merge(ctx context.Context, out Output, memory int64) (_ Disorder, err error) {
	defer s[0].reader.Close()
	topics, err := s.begin(ctx)
	if err != nil {
		return Disorder{}, err
	}

	partitions := slices.Concat(topics...)
	slices.SortFunc(partitions, func(a, b *reading) int {
		return cmp.Or(cmp.Compare(a.r.topic.Name, b.r.topic.Name), cmp.Compare(a.p.Number, b.p.Number))
	})

	m := &merge{spool: newSpool(memory, len(partitions)), fetcher: index.NewFetcher(s[0].reader)}
	m.consumer = m.fetcher.NewConsumer()
	defer m.fetcher.Close()
	defer func() { err = errors.Join(err, m.spool.close()) }()
	if err := m.begin(ctx, partitions); err != nil {
		return Disorder{}, err
	}

	put, end := out()
	for len(m.heap) > 0 {
		if err := m.step(ctx, put); err != nil {
			return Disorder{}, err
		}
	}
	return m.order.Disorder, end()
}

// merge is the state of one Merge. It belongs to one goroutine, which waits while others refill.
type merge struct {
	spool    *spool
	fetcher  *index.Fetcher
	consumer uint64
	// heap has the partitions with records left, and low those that have room for another read.
	heap byTime
	low  []*input

	record batch.Record
	order  orderCheck
}

// input is one partition of a merge.
type input struct {
	*reading
	backlog backlog
	// timestamp is that of its next record, and rank decides between equal ones.
	timestamp int64
	rank      int
	isLow     bool
	// answer is its part of a refill.
	answer index.Answer
}

// begin reads the first records of all partitions.
func (m *merge) begin(ctx context.Context, partitions []*reading) error {
	var inputs []*input
	for rank, p := range partitions {
		in := &input{reading: p, rank: rank}
		inputs = append(inputs, in)
		m.noteIfLow(in)
	}

	for _, in := range inputs {
		found, err := m.findNext(ctx, in)
		if err != nil {
			return err
		}
		if found {
			heap.Push(&m.heap, in)
		}
	}
	return nil
}

// step hands on the record whose turn it is.
func (m *merge) step(ctx context.Context, put TopicSink) error {
	if err := ctx.Err(); err != nil {
		return err
	}

	in := m.heap[0]
	offset, err := in.backlog.pop(&m.record)
	if err != nil {
		return err
	}

	topic, partition := in.r.topic.Name, in.p.Number
	m.order.see(Position{Topic: topic, Partition: partition, Offset: offset, Timestamp: in.timestamp})
	in.count(&m.record)
	in.passed(offset + 1)
	if err := put(topic, partition, offset, &m.record); err != nil {
		return err
	}

	found, err := m.findNext(ctx, in)
	if found {
		heap.Fix(&m.heap, 0)
	} else {
		heap.Pop(&m.heap)
	}
	return err
}

// findNext learns the timestamp of a partition's next record, and returns false if there is none.
func (m *merge) findNext(ctx context.Context, in *input) (bool, error) {
	m.noteIfLow(in)
	for in.backlog.empty() {
		if !in.more() {
			in.passed(in.expected)
			return false, nil
		}
		if err := m.refill(ctx); err != nil {
			return false, err
		}
	}

	in.timestamp = in.backlog.nextTimestamp()
	return true, nil
}

func (m *merge) noteIfLow(in *input) {
	if !in.isLow && in.more() && len(in.backlog.reads) < readsHeld {
		in.isLow = true
		m.low = append(m.low, in)
	}
}

// refill reads for the partitions that are low, together, so that neighbours share a GET. Those that get
// no turn stay low. No other place of a merge reads records from the store.
func (m *merge) refill(ctx context.Context) error {
	low := m.low
	m.low = nil

	req := index.FetchRequest{Consumer: m.consumer, MinBytes: refillBytes, MaxBytes: refillBytes, MinOne: true}
	for _, in := range low {
		req.Reads = append(req.Reads, index.FetchRead{ReadRequest: in.request()})
	}
	answers, _ := m.fetcher.Fetch(ctx, req)

	var served []*input
	for i, in := range low {
		if in.answer = answers[i]; in.answer != (index.Answer{}) {
			served = append(served, in)
		}
	}
	if len(served) == 0 { // The store is late.
		served = low[:min(len(low), atOnce)]
	}

	err := each(ctx, served, func(ctx context.Context, in *input) error {
		data, readErr := in.read(ctx)
		return in.backlog.add(m.spool, func(put Sink) error { return in.advance(ctx, data, readErr, put) })
	})

	for _, in := range low {
		in.isLow = false
		m.noteIfLow(in)
	}
	return err
}

// read returns a partition's part of a refill. Where that has failed, the partition is read by itself, which
// waits longer for the store.
func (in *input) read(ctx context.Context) (*index.Data, error) {
	data := in.answer.Data
	if data == nil {
		return in.readPatiently(ctx)
	}

	data.Sent(data.Bytes, data.NextOffset)
	return data, nil
}

// byTime implements heap.Interface.
type byTime []*input

func (h byTime) Len() int      { return len(h) }
func (h byTime) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *byTime) Push(in any)  { *h = append(*h, in.(*input)) }

func (h byTime) Less(i, j int) bool {
	a, b := h[i], h[j]
	return a.timestamp < b.timestamp || a.timestamp == b.timestamp && a.rank < b.rank
}

func (h *byTime) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

package api

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"thermocline/cmd/console/survey"
	"thermocline/cmd/internal/skip"
	"thermocline/metadata"
	"thermocline/wal/batch"
)

// What one request reads. Fetches that are under way when a bound is reached come on top.
const (
	scanBytes      = 32 << 20
	scanFor        = 3 * time.Second
	scanPartitions = 1024
	scanAtOnce     = 4
	// pageFetch and searchFetch are the sizes of fetches.
	pageFetch   = 64 << 10
	searchFetch = 1 << 20
	// answerBytes of records are in an answer: each message has an equal share.
	answerBytes = 1 << 20
	// headerBytes is what a header counts for beside its key and value.
	headerBytes = 32

	fromNewest = "newest"
)

type messageSearch struct {
	ofTopic
	// Partition is the only one that is read. It is needed beyond 1024 partitions.
	Partition *int32 `query:"partition" json:"-"`
	// From is newest (the last records; the default), or where to read on from: start,
	// offset:N, or a time: 2001-02-15, RFC 3339, milliseconds, or 2h (ago).
	From string `query:"from" json:"-"`
	// Cursor goes on after an earlier answer to the same parameters. With newest, it
	// follows the topic, and passes over what comes faster than it is asked for.
	Cursor string `query:"cursor" json:"-"`
	// Before pages back: end for the newest records, then the older.cursor of each response.
	// A partition's page is read whole, even beyond 32 MiB or 3 seconds.
	Before string `query:"before" json:"-"`
	filter
	// Limit is 50 unless given, and 500 at most. The messages share 1 MiB.
	Limit int `query:"limit" json:"-"`
}

// Messages are what one read of 32 MiB or 3 seconds at most has found. Records of aborted
// and open transactions are among them.
type Messages struct {
	// Messages are in order within a partition, and else by time.
	Messages survey.List[Message] `json:"messages"`
	Cursor   string               `json:"cursor"`
	// Scanned counts the offsets that the cursor has passed, Left those after it.
	Scanned int64 `json:"scanned"`
	Left    int64 `json:"left"`
	// Older is there if before was given.
	Older *Older `json:"older,omitempty"`
}

// Older is what precedes a page of messages.
type Older struct {
	// Cursor is the value of before for the next page, and Left counts the offsets before it.
	Cursor string `json:"cursor"`
	Left   int64  `json:"left"`
}

// Message is a record.
type Message struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
	Timestamp int64 `json:"timestamp_ms"`
	Content
	// DecodedKey and DecodedValue are there for a key and a value that name a schema. Filters look into them too.
	DecodedKey   *Decoded `json:"decoded_key,omitempty"`
	DecodedValue *Decoded `json:"decoded_value,omitempty"`
	// Size is that of the whole value.
	Size int `json:"size"`
	// Cut: something was too long, and lacks its end. Ask with a limit of 1 for more.
	Cut bool `json:"cut,omitempty"`
}

// Content is what a record carries. A key or value that is null is absent.
type Content struct {
	Key     []byte   `json:"key,omitzero"`
	Value   []byte   `json:"value,omitzero"`
	Headers []Header `json:"headers,omitempty"`
}

// Header is one of a record.
type Header struct {
	Key   string `json:"key"`
	Value []byte `json:"value,omitzero"`
}

// messageOf copies as much of a record as there is room for: a quarter at most for the key,
// and for the headers.
func messageOf(partition int32, offset int64, r *batch.Record, room int) Message {
	m := Message{Partition: partition, Offset: offset, Timestamp: r.Timestamp, Size: len(r.Value)}
	quarter := room / 4
	keep := func(b []byte, most int) []byte {
		if len(b) > most {
			b, m.Cut = b[:most], true
		}
		room -= len(b)
		return bytes.Clone(b)
	}
	m.Key = keep(r.Key, quarter)
	forValue := room - quarter
	for _, h := range r.Headers {
		if room -= headerBytes; room < forValue {
			m.Cut = true
			break
		}
		key := keep(h.Key, room-forValue)
		m.Headers = append(m.Headers, Header{string(key), keep(h.Value, room-forValue)})
	}
	m.Value = keep(r.Value, room)
	return m
}

func getMessages(c *call, in messageSearch) (Messages, error) {
	row, err := c.topic(in.Topic)
	if err != nil {
		return Messages{}, err
	}
	in.From, in.Limit = cmp.Or(in.From, fromNewest), min(cmp.Or(in.Limit, pageSize), maxPageSize)
	if in.Before != "" && (in.From != fromNewest || in.Cursor != "") {
		return Messages{}, invalid("before cannot be used with from or cursor")
	}
	places, starts, err := c.toScan(row, &in)
	if err != nil {
		return Messages{}, err
	}
	s := &scan{
		log: &logReader{client: c.kafka(), topic: row, patience: retryFor}, matches: in.matcher(), filters: in.filter != filter{},
		limit: in.Limit, newest: in.From == fromNewest, until: time.Now().Add(scanFor), unshown: map[int32]int64{},
		back: in.Before != "", shownFrom: map[int32]int64{}, decoder: c.decoder(row.Name), starts: starts,
	}
	out, err := s.run(c.ctx, places)
	if s.back {
		out.Older = s.older(places, starts)
	}
	return out, err
}

// older finds where each partition's messages on the page begin.
func (s *scan) older(places []survey.Place, starts map[int32]int64) *Older {
	var left int64
	var unread, read []survey.Place
	for _, p := range places {
		if from, ok := s.shownFrom[p.Partition]; ok {
			p.Offset = from
			read = append(read, p)
		} else {
			p.Offset = p.End
			unread = append(unread, p)
		}
		left += p.Offset - starts[p.Partition]
	}
	return &Older{Cursor: writeCursor(append(unread, read...)), Left: left}
}

// chosenPartitions returns one partition of a topic, or all.
func chosenPartitions(row *metadata.Topic, partition *int32) ([]survey.Place, error) {
	places := partitionsOf(row)
	if partition == nil {
		return places, nil
	}
	if int(*partition) >= len(places) {
		return nil, invalid("%s has the partitions 0 to %d", row.Name, len(places)-1)
	}
	return places[*partition:][:1], nil
}

// toScan finds what is left to read of each partition, and where from says that it starts.
func (c *call) toScan(row *metadata.Topic, in *messageSearch) (_ []survey.Place, starts map[int32]int64, _ error) {
	from, back := in.From, in.Before != "" && in.Before != "end"
	places, err := chosenPartitions(row, in.Partition)
	if in.Cursor != "" || back {
		places, err = readCursor(row, cmp.Or(in.Cursor, in.Before))
	}
	if err != nil || len(places) > scanPartitions {
		return nil, nil, cmp.Or(err, invalid("%s has more than %d partitions: choose one", row.Name, scanPartitions))
	}
	if from == fromNewest || in.Cursor != "" {
		from = "start"
	}
	cursor := slices.Clone(places)
	if err := c.narrow(places, from, "end"); err != nil {
		return nil, nil, err
	}
	starts = map[int32]int64{}
	for i := range places {
		p := &places[i]
		if starts[p.Partition] = p.Offset; back {
			p.End, cursor[i].Offset = min(max(cursor[i].Offset, p.Offset), p.End), 0
		}
		if p.Offset = min(max(p.Offset, cursor[i].Offset), p.End); in.From == fromNewest {
			p.Offset = max(p.Offset, p.End-int64(in.Limit)-1) // the last may be a transaction's marker
		}
	}
	return places, starts, nil
}

// A cursor is "partition.offset", joined by "-", in the order in which they are to be read.
func writeCursor(places []survey.Place) string {
	parts := make([]string, len(places))
	for i, p := range places {
		parts[i] = fmt.Sprintf("%d.%d", p.Partition, p.Offset)
	}
	return strings.Join(parts, "-")
}

func readCursor(row *metadata.Topic, cursor string) (places []survey.Place, _ error) {
	seen := map[int32]bool{}
	for part := range strings.SplitSeq(cursor, "-") {
		p := survey.Place{Topic: row.Name}
		if _, err := fmt.Sscanf(part, "%d.%d", &p.Partition, &p.Offset); err != nil || int(p.Partition) >= len(row.Shards) || seen[p.Partition] {
			return nil, invalid("the cursor is not one of this topic")
		}
		places, seen[p.Partition] = append(places, p), true
	}
	return places, nil
}

// scan is one bounded read of several partitions.
type scan struct {
	log     *logReader
	decoder *recordDecoder
	matches func(*batch.Record) bool
	filters bool // not all records match
	limit   int
	newest  bool            // keep the last that are found, not the first
	back    bool            // read each partition that is begun to its end: the page must have no holes
	starts  map[int32]int64 // of the partitions
	until   time.Time
	spent   atomic.Int64 // bytes

	mu      sync.Mutex
	found   []Message
	unshown map[int32]int64 // by partition: the first that was found, and had no room
	// shownFrom is, with newest, the offset from which all that was found is shown.
	shownFrom map[int32]int64
}

func (s *scan) over() bool { return s.spent.Load() >= scanBytes || time.Now().After(s.until) }

func (s *scan) run(ctx context.Context, places []survey.Place) (out Messages, _ error) {
	before, begun := slices.Clone(places), 0
	all, ctx := errgroup.WithContext(ctx)
	all.SetLimit(scanAtOnce)
	for ; begun < len(places) && !s.over(); begun++ {
		p := &places[begun]
		all.Go(func() error { return s.read(ctx, p, scanBytes/len(places)) })
	}
	if err := all.Wait(); err != nil {
		return out, err
	}
	for i := range places {
		p := &places[i]
		if offset, ok := s.unshown[p.Partition]; ok {
			p.Offset = offset
		}
		out.Scanned, out.Left = out.Scanned+p.Offset-before[i].Offset, out.Left+p.End-p.Offset
	}
	// Those that have not had their turn are first next time.
	out.Messages, out.Cursor = s.found, writeCursor(slices.Concat(places[begun:], places[:begun]))
	return out, nil
}

// read goes through a partition for its share of the bytes, but through one fetch at least.
func (s *scan) read(ctx context.Context, p *survey.Place, share int) error {
	if err := s.reachBack(ctx, p); err != nil {
		return err
	}
	var found []Message
	first := p.Offset
	size := int32(pageFetch)
	if s.filters {
		size = searchFetch
	}
	wanted := func() bool { return s.newest || len(found) < s.limit }
	for more := true; more && p.Offset < p.End; more = wanted() && (s.back || (share > 0 || s.newest) && !s.over()) {
		unpacked := 0
		fetched, err := s.log.step(ctx, p, size, func(offset int64, r *batch.Record) bool {
			decoded, _ := s.decoder.record(r) // the message has the error
			if unpacked += len(r.Key) + len(r.Value) + headerBytes*(1+len(r.Headers)) + decoded.size(); s.matches(r) || decoded.size() > 0 && s.matches(&decoded.Record) {
				found = append(found, decoded.addTo(messageOf(p.Partition, offset, r, answerBytes/s.limit), answerBytes/s.limit))
			}
			return wanted() && unpacked < scanBytes
		})
		if err != nil {
			return err
		}
		share -= max(fetched, unpacked)
		s.spent.Add(int64(max(fetched, unpacked)))
	}
	s.keep(p.Partition, first, found)
	return nil
}

// reachBack has a page of the newest messages begin before the offsets that its partition has skipped after a loss.
// That costs a fetch, so it is left out where the partition is too short for such a stretch to matter.
func (s *scan) reachBack(ctx context.Context, p *survey.Place) (err error) {
	const long = 1_000_000

	start := s.starts[p.Partition]
	if !s.newest || p.End-start < long {
		return nil
	}

	p.Offset, err = skip.Back(start, p.End, p.End-p.Offset, func(offset int64) ([]byte, error) {
		return s.log.fetch(ctx, &survey.Place{Partition: p.Partition, Offset: offset}, 1)
	})
	return err
}

// keep merges a partition's messages in by time. It does not sort, since timestamps may
// fall: what is shown of a partition must have no holes, for the cursor's sake.
func (s *scan) keep(partition int32, first int64, more []Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var merged []Message
	for len(s.found) > 0 && len(more) > 0 {
		if more[0].Timestamp < s.found[0].Timestamp {
			merged, more = append(merged, more[0]), more[1:]
		} else {
			merged, s.found = append(merged, s.found[0]), s.found[1:]
		}
	}
	merged = slices.Concat(merged, s.found, more)
	if s.newest {
		s.found, s.shownFrom[partition] = merged[max(0, len(merged)-s.limit):], first
		for _, m := range merged[:len(merged)-len(s.found)] {
			s.shownFrom[m.Partition] = m.Offset + 1
		}
		return
	}
	s.found = merged[:min(len(merged), s.limit)]
	for _, m := range slices.Backward(merged[len(s.found):]) {
		s.unshown[m.Partition] = m.Offset
	}
}

type newMessage struct {
	ofTopic
	// Partition is chosen by the key as Kafka's Java client does, unless given.
	Partition *int32 `json:"partition,omitempty"`
	Content
	// EncodeKey and EncodeValue, even if empty, have a schema encode the key or the value, which is JSON.
	// Without them the bytes are published as they are.
	EncodeKey   *Encoding `json:"encode_key,omitempty"`
	EncodeValue *Encoding `json:"encode_value,omitempty"`
}

// Published is where a record was put, with acks=all.
type Published struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
	// Warning tells of a value without a schema in a topic that has one, or of a number that was encoded
	// as it is although it looks like another time.
	Warning string `json:"warning,omitempty"`
}

func produce(c *call, in newMessage) (Published, error) {
	row, err := c.topic(in.Topic)
	if err != nil {
		return Published{}, err
	}
	content, warning, err := c.encoded(row.Name, in)
	if err != nil {
		return Published{}, err
	}
	r := &kgo.Record{Topic: row.Name, Key: content.Key, Value: content.Value}
	for _, h := range in.Headers {
		r.Headers = append(r.Headers, kgo.RecordHeader(h))
	}
	byKey := kgo.StickyKeyPartitioner(nil).ForTopic(row.Name).Partition(r, len(row.Shards))
	if r.Partition = *cmp.Or(in.Partition, new(int32(byKey))); r.Partition < 0 || int(r.Partition) >= len(row.Shards) {
		return Published{}, invalid("%s has the partitions 0 to %d", row.Name, len(row.Shards)-1)
	}
	// An idempotent producer does not give up what it has sent, so that the wait is ours to end.
	done := make(chan error, 1)
	c.kafka().Produce(c.ctx, r, func(_ *kgo.Record, err error) { done <- err })
	select {
	case err := <-done:
		return Published{r.Partition, r.Offset, warning}, err
	case <-c.ctx.Done():
		return Published{}, explained(c.ctx.Err(), "the acknowledgement timed out: the record may or may not be in the topic")
	}
}

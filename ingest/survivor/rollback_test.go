package survivor

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"thermocline/ingest/insync"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal"
	"thermocline/wal/shard"
)

func (r *ruin) put(key string, body []byte) {
	r.must(r.ledger.Store.Put(r.t.Context(), key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}))
}

// progress writes broker 2's progress object.
func (r *ruin) progress(term, index uint64) {
	raw := fmt.Sprintf(`{"v":1,"broker":2,"shards":{"1":{"index":%d,"term":%d,"acknowledged":%d}}}`, index+1, term, index)
	r.put("c/progress/2.json", fmt.Appendf(nil, `{"crc32c":%d,"progress":%s}`, object.CRC32C([]byte(raw)), raw))
}

// copied is a data directory that is known to be a copy.
type copied struct{ token string }

func (copied) Copied() bool              { return true }
func (copied) Adopt() error              { return nil }
func (c copied) StopToken() string       { return c.token }
func (copied) SetStopToken(string) error { return nil }

// The record names the survivor, whose log ends at 2 in the record's term.
func TestAnOlderCopyIsNotProven(t *testing.T) {
	for name, x := range map[string]struct {
		prepare func(*ruin, *Options)
		doubt   string
	}{
		"nothing more was acknowledged": {func(r *ruin, _ *Options) { r.progress(lastTerm, 2) }, ""},
		"a progress object":             {func(r *ruin, _ *Options) { r.progress(lastTerm, 3) }, "older copy"},
		"a snapshot":                    {func(r *ruin, _ *Options) { r.archive(lastTerm, stateOf(t, 1, made, oneRecord())) }, "older copy"},
		"a segment": {func(r *ruin, _ *Options) {
			r.put(format.ObjectKey("c", format.Name{Kind: format.KindSegment, Shard: 1, Term: lastTerm, Number: 3}.Key()), []byte("x"))
		}, "older copy"},
		"the directory itself":  {func(_ *ruin, o *Options) { o.Directory = copied{} }, "is a copy"},
		"an earlier clean stop": {func(_ *ruin, o *Options) { o.Directory = copied{"stale"} }, "is a copy"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRuin(t)
			r.record(lastTerm, true, 1, 2, 3)
			r.with(func(o Options) {
				x.prepare(r, &o)
				p, err := Look(t.Context(), o)
				r.must(err)
				if doubt := p.Shards[0].Doubt; (doubt == "") != (x.doubt == "") || !strings.Contains(doubt, x.doubt) {
					t.Errorf("expected the doubt %q, found %q", x.doubt, doubt)
				}
			})
		})
	}
}

// The listing of in-sync records lacks the claim of a recovery elsewhere.
func TestProgressTellsOfARebuiltShard(t *testing.T) {
	r := newRuin(t)
	r.record(lastTerm, true, 1, 2, 3)
	r.progress(shard.FirstTerm(1)+1, 9)
	if err := r.recover(true, func(*Plan) {}); !errors.Is(err, insync.ErrRebuilt) {
		t.Errorf("expected ErrRebuilt, found %v", err)
	}
}

// The survivor has a record that was never committed. The others went on without a new one, and
// replaced the segment that its state refers to.
func TestLogThatRefersToCollectedObjects(t *testing.T) {
	segment := format.Name{Kind: format.KindSegment, Shard: 1, Term: lastTerm, Number: 2}
	fence := format.Name{Kind: format.KindFence, Shard: 1, Term: lastTerm + 1, Number: 1}
	for _, collected := range []bool{false, true} {
		r := newRuin(t)
		r.record(lastTerm+1, true, 2, 3)
		commands := []any{made, oneRecord()}
		first := stateOf(t, 1, commands...).Manifest().TieredIndex + 1
		commands = append(commands, &partition.TierSegment{Row: format.SegmentRow{Key: segment.Key(), FirstIndex: first, LastIndex: 3, Size: 200, FooterLen: 64}})
		r.with(func(o Options) {
			for i, command := range []any{commands[1], commands[2], oneRecord()} {
				r.append(o, stateOf(t, 1, commands[:i+1]...), command)
			}
			r.must(shard.SubmitAndWait(o.Log, &wal.Append{Shard: 1, Hard: &wal.HardState{Term: lastTerm, Commit: 4}}))
		})
		r.cut(r.archive(lastTerm+1, stateOf(t, 1, append(commands,
			&partition.MoveLogStarts{Starts: []partition.LogStart{{Ref: 1, Offset: 1}}},
			&partition.CommitRun{Run: format.RunRow{ID: 1, Level: 1, First: 1, Last: 1}, Fence: format.FenceRow{Key: fence.Key()}, Garbage: []format.Name{segment}},
		)...)))
		if !collected {
			r.put(format.ObjectKey("c", segment.Key()), []byte("x"))
		}
		r.must(r.recover(true, func(p *Plan) {
			if p.Shards[0].FromStore != collected {
				t.Errorf("the segment is collected: %v; the shard goes on from the store: %v", collected, p.Shards[0].FromStore)
			}
		}))
	}
}

// The rows have a topic that was deleted and made again, which only the bucket's snapshot knows.
func TestTopicThatWasMadeAgain(t *testing.T) {
	for _, revision := range []int64{0, 1000} {
		r := newRuin(t)
		r.record(lastTerm, true, 2, 3)
		_, err := metadata.CreateTopic(t.Context(), r.meta, metadata.Topic{Name: "new", ID: metadata.TopicID{6}, Shards: []metadata.ShardID{1}})
		r.must(err)
		r.cut(r.archive(lastTerm, stateOf(t, 1, made, &partition.SetConfig{Topic: newTopic.Topic, Revision: revision})))
		r.must(r.recover(true, func(*Plan) {}))
		if row, err := metadata.GetTopic(t.Context(), r.meta, "new"); err != nil || row.ID != newTopic.Topic {
			t.Errorf("revision %d: expected the later topic, found %+v, %v", revision, row, err)
		}
	}
}

// The log has a topic whose row has come and gone since.
func TestShardsLetGoOfADeletedTopic(t *testing.T) {
	r := newRuin(t)
	r.record(lastTerm, true, 1, 2, 3)
	r.with(func(o Options) {
		r.append(o, stateOf(t, 1, made), &partition.SetConfig{Topic: newTopic.Topic, Revision: 1})
	})
	r.must(r.recover(false, func(*Plan) {}))
	if rows, err := r.meta.List(t.Context(), "deleted/"); err != nil || len(rows.Rows) != 1 {
		t.Errorf("expected a row that deletes it, found %v, %v", rows, err)
	}
}

// A segment is missing, and the next one is there.
func TestSegmentsBeyondAGapAreNamed(t *testing.T) {
	r := newRuin(t)
	r.record(lastTerm, true, 1, 2, 3)
	r.put(format.ObjectKey("c", format.Name{Kind: format.KindSegment, Shard: 1, Term: lastTerm, Number: 9}.Key()), []byte("x"))
	r.with(func(o Options) {
		var said strings.Builder
		o.Say = func(format string, args ...any) { fmt.Fprintf(&said, format+"\n", args...) }
		_, err := Look(t.Context(), o)
		if r.must(err); !strings.Contains(said.String(), "up to Raft index 9, but lacks one") {
			t.Errorf("nothing is said of it: %s", &said)
		}
	})
}

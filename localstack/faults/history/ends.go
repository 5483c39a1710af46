package history

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// End is a high watermark as somebody has told it.
type End struct {
	By           string
	Partition    int32
	Offset       int64
	Call, Return time.Duration
}

// askEvery is the pause between two questions to a broker.
const askEvery = 200 * time.Millisecond

// WatchEnds asks one broker for the ends of a topic's partitions until ctx ends, whether
// it leads them or not: a leader that was deposed and does not know must not answer.
func (r *Recorder) WatchEnds(ctx context.Context, addr, topic string, partitions int32) error {
	cl, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.MaxVersions(kversion.V3_6_0()), kgo.DialTimeout(time.Second), kgo.RequestTimeoutOverhead(2*time.Second))
	if err != nil {
		return err
	}
	defer cl.Close()
	asked := kmsg.ListOffsetsRequestTopic{Topic: topic}
	for p := range partitions {
		asked.Partitions = append(asked.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: -1})
	}
	for {
		req := kmsg.NewPtrListOffsetsRequest()
		req.Topics = append(req.Topics, asked)
		call := r.Now()
		if resp, err := req.RequestWith(ctx, cl.SeedBrokers()[0]); err == nil {
			r.told(addr, call, resp)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(askEvery):
		}
	}
}

func (r *Recorder) told(by string, call time.Duration, resp *kmsg.ListOffsetsResponse) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode == 0 && len(r.ends) < maxOps {
				r.ends = append(r.ends, End{By: by, Partition: p.Partition, Offset: p.Offset, Call: call, Return: r.Now()})
			}
		}
	}
}

// Ends are the answers that WatchEnds has got.
func (r *Recorder) Ends() []End {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.ends)
}

// CheckEnds demands that no end lies below one that was told, or a record that was
// acknowledged, before it was asked for; nor beyond what the logs have in the end.
func CheckEnds(ends []End, ops []Op, logs map[int32][]Entry) error {
	asked, told := slices.Clone(ends), slices.Clone(ends)
	for _, op := range ops {
		if op.Outcome == Acked {
			told = append(told, End{By: "an acknowledgement", Partition: op.Partition, Offset: op.Offset + 1, Return: op.Return})
		}
	}
	slices.SortFunc(asked, func(a, b End) int { return cmp.Compare(a.Call, b.Call) })
	slices.SortFunc(told, func(a, b End) int { return cmp.Compare(a.Return, b.Return) })
	var c checker
	highest := map[int32]End{}
	for _, e := range asked {
		for ; len(told) > 0 && told[0].Return < e.Call; told = told[1:] {
			if t := told[0]; t.Offset > highest[t.Partition].Offset {
				highest[t.Partition] = t
			}
		}
		if h := highest[e.Partition]; e.Offset < h.Offset {
			c.add(ErrEndBack, e.Partition, "%s told %d by %v, then %s, asked at %v, told %d", h.By, h.Offset, h.Return, e.By, e.Call, e.Offset)
		}
		if n := len(logs[e.Partition]); e.Offset > int64(n) {
			c.add(ErrEndBack, e.Partition, "%s told %d by %v, the log ends at %d", e.By, e.Offset, e.Return, n)
		}
	}
	return c.result()
}

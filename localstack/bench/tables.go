package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/processes"
	"thermocline/wal/sleep"
)

const (
	rowTableAck   = "table: ack p99 while a topic's history is taken in, times without"
	rowTableFresh = "table: from the ack until a record is in it"
)

// tableRows are the rows of topics' tables.
type tableRows struct{ *runner }

func (r tableRows) measure(ctx context.Context) error {
	return errors.Join(r.measureBytes(ctx), r.measureTyped(ctx))
}

func (r tableRows) measureBytes(ctx context.Context) error {
	if !r.wantedAny(rowTableAck, rowTableFresh) {
		return nil
	}

	t, err := r.settledCluster(ctx, "tables", nil)
	if err != nil {
		return err
	}

	cl, err := kgo.NewClient(kgo.SeedBrokers(t.seeds...))
	if err != nil {
		return joinClose(err, t)
	}
	defer cl.Close()

	if r.wanted(rowTableFresh) {
		err = r.freshness(ctx, t, cl)
	}
	if err == nil && r.wanted(rowTableAck) {
		err = r.besideHistory(ctx, t, cl)
	}
	return joinClose(err, t)
}

func makeTable(ctx context.Context, cl *kgo.Client, topic string) error {
	altered, err := kadm.NewClient(cl).AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "thermocline.table", Value: new("bytes")}}, topic)
	if err != nil {
		return err
	}
	return altered[0].Err
}

// freshness writes the only record of a segment, which waits longest for its upload.
func (r tableRows) freshness(ctx context.Context, t *target, cl *kgo.Client) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	if err := errors.Join(makeTable(ctx, cl, settledTopic), cl.ProduceSync(ctx, &kgo.Record{Topic: settledTopic}).FirstErr()); err != nil {
		return err
	}

	for began := time.Now(); sleep.For(ctx, 250*time.Millisecond); {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, t.ours.HTTP(0)+"/iceberg/v1/namespaces/topics/tables/"+settledTopic, nil)
		if err != nil {
			return err
		}

		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		body, err := io.ReadAll(resp.Body)
		if err = errors.Join(err, resp.Body.Close()); err != nil {
			return err
		}

		if strings.Contains(string(body), `"total-records":"1"`) {
			r.put(Ours, rowTableFresh, "s", time.Since(began).Seconds(), false)
			return nil
		}
	}
	return fmt.Errorf("bench: the record has not come into the table: %w", ctx.Err())
}

// besideHistory takes the turns without the table first, since it cannot be paused.
func (r tableRows) besideHistory(ctx context.Context, t *target, cl *kgo.Client) error {
	const topic = "history"
	err := CreateTopic(ctx, t.seeds, topic, partitions)
	var history Produced
	if err == nil {
		history, err = Produce(ctx, t.seeds, Load{Topic: topic, RecordBytes: 1024, Duration: 2 * r.o.Duration, BatchBytes: 1 << 20}, nil)
	}
	if err = errors.Join(err, Roll(ctx, t.seeds, topic)); err != nil {
		return err
	}

	turn := func() (Delays, error) { return paced(ctx, t.seeds, settledTopic, replayAckMBps*1e6, r.o.turn()) }
	without := make(chan Delays, turns)
	for range turns {
		delays, err := turn()
		if err != nil {
			return err
		}
		without <- delays
	}

	if err := makeTable(ctx, cl, topic); err != nil {
		return err
	}
	began := time.Now()
	ratio, err := floorRows(r).medianRatio(turn, func() (Delays, error) { return <-without, nil })
	processed, unread := processes.Metric("thermocline_table_processed_bytes_total", t.ours.HTTP(0), t.ours.HTTP(1), t.ours.HTTP(2))
	if err = errors.Join(err, unread); err != nil {
		return err
	}

	r.say("of %d MB of history the table has processed %.0f MB in %.0f s", history.Bytes/1e6, processed/1e6, time.Since(began).Seconds())
	r.put(Ours, rowTableAck, "times", ratio, false)
	return nil
}

package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// datasetStart is the first timestamp of every dataset, a midnight in 2023.
	datasetStart = int64(1_700_006_400_000)
	// datasetRecord is the size of a value.
	datasetRecord = 1000
	// busyRate is how many records a busy partition has for each one of the others.
	busyRate = 100

	day = 24 * time.Hour
)

// A dataset is a topic whose records are spread evenly over a stretch of event time. It is written
// in steps, which each add the next part of that time to all partitions.
type dataset struct {
	topic      string
	settings   map[string]string
	partitions int
	// each is how many records a partition has, unless it is among the first busy ones.
	each, busy int
	span       time.Duration
	steps      int
	// uploads is how often Thermocline is asked to upload, the last time after the last step.
	uploads int
}

// month is 30 days in 96 partitions: 576 MB, in batches of about six hours.
var month = dataset{topic: "month", partitions: 96, each: 6000, span: 30 * day, steps: 128, uploads: 1}

// WriteMonth creates a topic with 30 days of records of 1,000 bytes in 96 partitions, and returns its name and
// how many records it has. It works with Kafka too, so it asks for no upload.
func WriteMonth(ctx context.Context, seeds []string) (topic string, records int, _ error) {
	return month.topic, month.records(), month.write(ctx, &target{seeds: seeds})
}

func (d dataset) recordsOf(partition int) int {
	if partition < d.busy {
		return d.each * busyRate
	}
	return d.each
}

func (d dataset) records() int { return d.each * (d.partitions + d.busy*(busyRate-1)) }

func (d dataset) bytes() int64 { return int64(d.records()) * datasetRecord }

// timestamp is that of a partition's record, counted from 0.
func (d dataset) timestamp(partition, record int) int64 {
	return datasetStart + d.span.Milliseconds()*int64(record)/int64(d.recordsOf(partition))
}

// firstOf is the first record that a partition gets in a step or after it.
func (d dataset) firstOf(partition, step int) int {
	return (step*d.recordsOf(partition) + d.steps - 1) / d.steps
}

// longestBatch is the most event time that one batch covers, if a step's records of a partition fit into one.
func (d dataset) longestBatch() (longest time.Duration) {
	for partition := range d.partitions {
		for step := range d.steps {
			first, last := d.firstOf(partition, step), d.firstOf(partition, step+1)-1
			covered := d.timestamp(partition, last) - d.timestamp(partition, first)
			longest = max(longest, time.Duration(covered)*time.Millisecond)
		}
	}
	return longest
}

// write creates the topic and fills it.
func (d dataset) write(ctx context.Context, t *target) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()

	settings := map[string]*string{"retention.ms": new("-1")}
	for name, value := range d.settings {
		settings[name] = &value
	}
	if err := createTopic(ctx, t.seeds, d.topic, d.partitions, settings); err != nil {
		return err
	}

	// Nothing is sent before a step is complete, so every cluster gets the same batches.
	cl, err := kgo.NewClient(kgo.SeedBrokers(t.seeds...), kgo.DefaultProduceTopic(d.topic), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ManualFlushing(), kgo.MaxBufferedRecords(d.records()), kgo.ProducerBatchMaxBytes(64<<10), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		return err
	}
	defer cl.Close()

	for step := range d.steps {
		if err := d.writeStep(ctx, cl, step); err != nil {
			return fmt.Errorf("bench: writing step %d of %s: %w", step, d.topic, err)
		}

		due := (step+1)*d.uploads/d.steps > step*d.uploads/d.steps
		if due && t.ours != nil {
			if err := Roll(ctx, t.seeds, d.topic); err != nil {
				return err
			}
		}
	}
	return nil
}

func (d dataset) writeStep(ctx context.Context, cl *kgo.Client, step int) error {
	values := randomValues(rand.New(rand.NewPCG(uint64(step), 1)), datasetRecord)
	written := kgo.AbortingFirstErrPromise(cl)

	for partition := range d.partitions {
		for n := d.firstOf(partition, step); n < d.firstOf(partition, step+1); n++ {
			record := &kgo.Record{Partition: int32(partition), Value: values[n%len(values)], Timestamp: time.UnixMilli(d.timestamp(partition, n))}
			cl.Produce(ctx, record, written.Promise())
		}
	}

	if err := cl.Flush(ctx); err != nil {
		return err
	}
	return written.Err()
}

// A stamp is a record as a consumer has handed it out.
type stamp struct {
	partition int
	timestamp int64
}

// check fails unless the stamps are the whole dataset, with each partition in its order.
func (d dataset) check(stamps []stamp) error {
	if len(stamps) != d.records() {
		return fmt.Errorf("bench: expected %d records of %s, found %d", d.records(), d.topic, len(stamps))
	}

	seen := map[int]int{}
	for _, s := range stamps {
		n := seen[s.partition]
		if s.partition >= d.partitions || n >= d.recordsOf(s.partition) {
			return fmt.Errorf("bench: found more records of %s/%d than were written", d.topic, s.partition)
		}
		if expected := d.timestamp(s.partition, n); s.timestamp != expected {
			return fmt.Errorf("bench: expected the timestamp %d in record %d of %s/%d, found %d", expected, n, d.topic, s.partition, s.timestamp)
		}
		seen[s.partition]++
	}
	return nil
}

// greatestDistance is the most by which a timestamp that was handed out was ahead of the oldest one still to come.
func greatestDistance(stamps []stamp) time.Duration {
	var newest, greatest int64
	for _, s := range stamps {
		newest = max(newest, s.timestamp)
		greatest = max(greatest, newest-s.timestamp)
	}
	return time.Duration(greatest) * time.Millisecond
}

package api

import (
	"bufio"
	"cmp"
	"fmt"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/cli"
	"thermocline/cmd/console/survey"
	"thermocline/cmd/parquetfile"
	"thermocline/ingest/replay"
	"thermocline/wal/batch"
	"thermocline/wal/sleep"
)

const (
	// defaultRate and maxRate are those of exports, in bytes a second. Who needs more reads
	// the bucket with `thermocline replay`, which costs the brokers nothing.
	defaultRate = 10e6
	maxRate     = 100e6
	// exportPatience outlasts a broker's restart.
	exportPatience = time.Minute
)

type timeRange struct {
	ofTopic
	// From is start (the default), or a time: 2001-02-15, RFC 3339, milliseconds, or 2h (ago).
	// Each partition is read from its first record that is as new.
	From string `query:"from" json:"-"`
	// To is end (the default), or a time: each partition ends before its first record that is as new.
	To string `query:"to" json:"-"`
	// Rate is the limit in bytes a second, as stored: 10 MB unless given, 100 MB at most.
	Rate int64 `query:"rate" json:"-"`
}

func (r *timeRange) rate() float64 { return float64(min(cmp.Or(r.Rate, defaultRate), maxRate)) }

func (r *timeRange) places(c *call) ([]survey.Place, error) {
	return c.between(r.Topic, cmp.Or(r.From, "start"), cmp.Or(r.To, "end"))
}

// Replay is what reading a range takes.
type Replay struct {
	// Records counts offsets: compaction and transactions leave fewer records.
	Records int64 `json:"records"`
	survey.Cost
	// Seconds is the time at that rate; a slow store or reader needs more.
	Seconds float64 `json:"seconds"`
}

func getReplay(c *call, in timeRange) (out Replay, _ error) {
	places, err := in.places(c)
	if err != nil {
		return out, err
	}
	costs := c.station.Costs(c.ctx, places)
	if len(costs) < len(places) {
		return out, kerr.LeaderNotAvailable
	}
	for i, cost := range costs {
		out.Records += places[i].End - places[i].Offset
		out.Hot, out.Cold, out.Requests = out.Hot+cost.Hot, out.Cold+cost.Cold, out.Requests+cost.Requests
	}
	out.Seconds = float64(out.Hot+out.Cold) / in.rate()
	return out, nil
}

type exportWish struct {
	timeRange
	// Format is ndjson (the default), csv or parquet, as `thermocline replay` writes them. The CSV
	// begins with a byte-order mark, by which Excel knows UTF-8.
	Format string `query:"format" json:"-"`
	// Partition is the only one that is exported.
	Partition *int32 `query:"partition" json:"-"`
	// Decode is 1 to have keys and values that name a schema as JSON text.
	Decode int `query:"decode" json:"-"`
	filter
}

// recordFile takes one partition after the other.
type recordFile interface {
	Sink(partition int32) (put replay.Sink, end func() error)
	Close() error
}

func export(c *call, in exportWish) (file, error) {
	row, err := c.topic(in.Topic)
	if err != nil {
		return file{}, err
	}
	in.Format = cmp.Or(in.Format, "ndjson")
	out := &attachment{w: c.w, name: row.Name + "." + in.Format}
	var f recordFile
	switch in.Format {
	case "ndjson":
		f = textFile{bufio.NewWriterSize(out, pageFetch), row.Name, cli.WriteRecord}
	case "csv":
		w := bufio.NewWriterSize(out, pageFetch)
		_, _ = w.WriteString("\ufeff" + cli.CSVHeader) // it fits into the buffer
		f = textFile{w, row.Name, cli.WriteCSVRecord}
	case "parquet":
		f = parquetfile.New(out)
	default:
		return file{}, invalid("format is ndjson, csv or parquet")
	}
	places, err := chosenPartitions(row, in.Partition)
	if err == nil {
		err = c.narrow(places, cmp.Or(in.From, "start"), cmp.Or(in.To, "end"))
	}
	log := &logReader{client: c.kafka(), topic: row, patience: exportPatience}
	for i := 0; err == nil && i < len(places); i++ {
		err = c.copy(f, log, &places[i], &in, out.begin)
	}
	if err == nil {
		out.begin()
		err = f.Close()
	}
	if err != nil && out.begun {
		panic(http.ErrAbortHandler) // breaks the connection: a part must not pass for the whole
	}
	return file{}, err
}

// copy reads a place at the export's rate, and calls allowed once the brokers have
// let the caller read.
func (c *call) copy(f recordFile, log *logReader, p *survey.Place, in *exportWish, allowed func()) error {
	rate, matches, decoder := in.rate(), in.matcher(), c.decoder(p.Topic)
	put, end := f.Sink(p.Partition)
	for p.Offset < p.End {
		var putErr error
		began := time.Now()
		fetched, err := log.step(c.ctx, p, int32(min(rate, searchFetch)), func(offset int64, r *batch.Record) bool {
			if in.Decode != 0 {
				var decoded decodedRecord
				decoded, putErr = decoder.record(r)
				r = &decoded.Record
			}
			if putErr == nil && matches(r) {
				putErr = put(offset, r)
			}
			return putErr == nil
		})
		if err = cmp.Or(err, putErr); err != nil {
			return err
		}
		allowed()
		if !sleep.For(c.ctx, time.Duration(float64(fetched)/rate*float64(time.Second))-time.Since(began)) {
			return c.ctx.Err()
		}
	}
	return end()
}

// attachment is an answer that can still become a refusal until it has begun.
type attachment struct {
	w     http.ResponseWriter
	name  string
	begun bool
}

func (a *attachment) begin() {
	if !a.begun {
		a.begun = true
		a.w.Header().Set("Content-Type", "application/octet-stream")
		a.w.Header().Set("Content-Disposition", fmt.Sprintf("attachment; filename=%q", a.name))
		_ = http.NewResponseController(a.w).Flush() // then the next write fails, too
	}
}

func (a *attachment) Write(b []byte) (int, error) {
	a.begin()
	return patient{a.w}.Write(b)
}

type textFile struct {
	out   *bufio.Writer
	topic string
	write func(*bufio.Writer, *kgo.Record) error
}

func (j textFile) Sink(partition int32) (replay.Sink, func() error) {
	return func(offset int64, r *batch.Record) error {
		line := kgo.Record{Topic: j.topic, Partition: partition, Offset: offset, Timestamp: time.UnixMilli(r.Timestamp), Key: r.Key, Value: r.Value}
		for _, h := range r.Headers {
			line.Headers = append(line.Headers, kgo.RecordHeader{Key: string(h.Key), Value: h.Value})
		}
		return j.write(j.out, &line)
	}, j.out.Flush
}

func (textFile) Close() error { return nil }

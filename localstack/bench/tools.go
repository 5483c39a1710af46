package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A tool is one of Kafka's own programs for measuring. It is given only what it has no default for.
type tool struct {
	class, args string
	partitions  int
	// records is how many it handles for each second of Options.Duration.
	records int
	// reads is set if the records must be in the topic beforehand.
	reads   bool
	figures []toolFigure
}

// A toolFigure is a row, and where it stands in a tool's output. Their MB are MiB.
type toolFigure struct {
	row, unit string
	higher    bool
	// pattern has the value as its only group. RECORDS stands for their number.
	pattern string
}

func producerPerformance(name string, partitions int) tool {
	// Only the summary has percentiles. It counts the records that were acknowledged.
	const summary = `(?m)^RECORDS records sent, .* \(([\d.]+) MB/sec\), .* 99\.9th`
	return tool{
		class: "ProducerPerformance", args: "--record-size 1024 --throughput -1", partitions: partitions, records: 25_000,
		figures: []toolFigure{{"tools: ProducerPerformance, 1 KiB, " + name, "MiB/s", true, summary}},
	}
}

var tools = []tool{
	producerPerformance("1 partition", 1),
	producerPerformance("12 partitions", partitions),
	{
		// Its other rate includes the wait for a new group's members, which this Kafka is set to do without.
		class: "ConsumerPerformance", partitions: partitions, records: 25_000, reads: true,
		figures: []toolFigure{{"tools: ConsumerPerformance, while fetching", "MiB/s", true, `(?m), RECORDS, [\d.]+, \d+, \d+, ([\d.]+), [\d.]+$`}},
	},
	{
		class: "EndToEndLatency", args: "--record-size 1024 --producer-acks all", partitions: 1, records: 500,
		figures: []toolFigure{
			{"tools: EndToEndLatency, mean", "ms", false, `Avg latency: ([\d.]+) ms`},
			{"tools: EndToEndLatency, p99", "ms", false, ` 99th = (\d+)`},
		},
	},
}

// toolRows run those tools against both systems.
type toolRows struct{ *runner }

func (r toolRows) measure(ctx context.Context) (err error) {
	for _, one := range tools {
		wanted := slices.ContainsFunc(one.figures, func(f toolFigure) bool { return r.wanted(f.row) })
		if !wanted || ctx.Err() != nil {
			continue
		}
		if missing := missingClient(ctx, &r.o, java); missing != nil {
			r.say("the row %q is left out: %v", one.figures[0].row, missing)
			continue
		}

		ours := func() (*target, error) { return r.cluster(ctx, "tools", nil) }
		failed := r.peer.beside(ctx, false, ours, func(targets []*target) error { return r.inTurns(ctx, one, targets) })
		err = errors.Join(err, failed)
	}
	return err
}

// inTurns gives each run a new topic, so that no consumer finds what an earlier one has left in a cache.
func (r toolRows) inTurns(ctx context.Context, one tool, targets []*target) error {
	records := int(float64(one.records) * r.o.Duration.Seconds())
	var topic string
	var values []float64

	w := workload{name: one.figures[0].row}
	w.prepare = func(t *target) error {
		topic = "tool-" + rand.Text()[:8]
		if err := CreateTopic(ctx, t.seeds, topic, one.partitions); err != nil || !one.reads {
			return err
		}

		// The batches have the size that Java's producer gives them.
		_, err := Produce(ctx, t.seeds, Load{Topic: topic, RecordBytes: 1024, Records: records, Duration: time.Hour, BatchBytes: 16 << 10}, nil)
		return err
	}
	w.run = func(t *target) (err error) {
		values, err = one.run(ctx, &r.o, t.seeds, topic, records)
		return errors.Join(err, t.awaitCacheWrites(ctx)) // A backfill must not run during Kafka's turn.
	}
	w.record = func(t *target) {
		for i, f := range one.figures {
			r.putTurn(t.column, f.row, f.unit, values[i], f.higher)
		}
	}
	return r.peer.measure(ctx, w, r.o.reads(), targets...)
}

// run returns a value for each of the tool's figures.
func (one tool) run(ctx context.Context, o *Options, seeds []string, topic string, records int) ([]float64, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute+20*o.Duration)
	defer cancel()

	args := append(strings.Fields(one.args), "--bootstrap-server", strings.Join(seeds, ","), "--topic", topic, "--num-records", strconv.Itoa(records))
	program, err := javaCommand(ctx, o, "org.apache.kafka.tools."+one.class, args...)
	if err != nil {
		return nil, err
	}

	program.Args = slices.Insert(program.Args, 1, "-Duser.language=en") // Other languages print decimal commas.
	out, err := program.CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("bench: %s: %w\n%s", one.class, errors.Join(err, ctx.Err()), out)
	}
	return one.parse(string(out), records)
}

func (one tool) parse(out string, records int) (values []float64, _ error) {
	for _, f := range one.figures {
		pattern := strings.ReplaceAll(f.pattern, "RECORDS", strconv.Itoa(records))
		found := regexp.MustCompile(pattern).FindStringSubmatch(out)
		if found == nil {
			return nil, fmt.Errorf("bench: expected %s in the output of %s, found:\n%s", pattern, one.class, out)
		}

		value, err := strconv.ParseFloat(found[1], 64)
		if err != nil {
			return nil, fmt.Errorf("bench: the output of %s: %w", one.class, err)
		}
		values = append(values, value)
	}
	return values, nil
}

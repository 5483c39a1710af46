package bench

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"thermocline/localstack/processes"
	"thermocline/wal/sleep"
)

// Replays of datasets by clients at their defaults, from a distant store and with nothing cached.
// All but the last are followed by their variant in parentheses.
const (
	rowDistance  = "replay: 30 days in 96 partitions, greatest distance"
	rowDrift     = "replay: one reader holds them within an hour, distance beyond it"
	rowQuietGets = "replay: 2,000 quiet partitions, GETs"
	rowQuietTime = "replay: 2,000 quiet partitions, time"
	rowWide      = "replay: 1,000 partitions in turns, times 12 partitions"

	// distantLatency is what each request to the store takes. Nothing else limits it.
	distantLatency = 25 * time.Millisecond
	// maxDrift is the bound of rowDrift.
	maxDrift = time.Hour
	// mergeUploads is how many segments a shard needs before they are merged.
	mergeUploads = 64
)

var (
	// unevenMonth has as many bytes as month. Its batches cover half an hour, so that they do not hide the bound.
	unevenMonth = dataset{
		topic: "uneven", settings: map[string]string{"thermocline.replay.max.drift.ms": fmt.Sprint(maxDrift.Milliseconds())},
		partitions: 96, each: 648, busy: 8, span: 30 * day, steps: 1440, uploads: 1,
	}
	quiet = dataset{topic: "quiet", partitions: 2000, each: 4, span: 2 * time.Minute, steps: 4, uploads: 4}

	// These two have the same bytes.
	wide   = dataset{topic: "wide", partitions: 1000, each: 576, span: 30 * day, steps: 36, uploads: 1}
	narrow = dataset{topic: "narrow", partitions: 12, each: 48_000, span: 30 * day, steps: 36, uploads: 1}
)

func variant(row, of string) string { return row + " (" + of + ")" }

// reads is how many a row has the median of, where each takes long.
func (o *Options) reads() int {
	if o.Quick {
		return 1
	}
	return 3
}

// readsBy is reads for one client. Chance decides which broker librdkafka leaves alone while its
// queue is full. franz-go is done within a second, in which the scheduler may favour one broker.
// So the distances of both differ up to threefold from read to read.
func (o *Options) readsBy(client string) int {
	if client != java && !o.Quick {
		return 11
	}
	return o.reads()
}

// distantStore is the store.url of a cluster of this name.
func (o *Options) distantStore(name string) string {
	return fmt.Sprintf("file://%s?latency=%v", filepath.Join(o.BucketDir, name), distantLatency)
}

type datasetRows struct{ *runner }

func (r datasetRows) measure(ctx context.Context) error {
	return errors.Join(r.distances(ctx, false), r.distances(ctx, true), r.drifts(ctx, false), r.drifts(ctx, true), r.quiet(ctx), r.wide(ctx))
}

// start starts our cluster of these rows.
func (r datasetRows) start(ctx context.Context) (*target, error) {
	const name = "dataset"
	return r.cluster(ctx, name, map[string]string{"store.url": r.o.distantStore(name), coldDisk: "0"})
}

// alone calls rows with a new cluster of ours.
func (r datasetRows) alone(ctx context.Context, rows func(*target) error) error {
	t, err := r.start(ctx)
	if err != nil {
		return err
	}
	if err := r.settled(ctx, t.seeds); err != nil {
		return joinClose(err, t)
	}
	return joinClose(rows(t), t)
}

// clients returns those whose variant of a row is wanted, and that can run here.
func (r datasetRows) clients(ctx context.Context, row func(client string) string, among ...string) []string {
	return slices.DeleteFunc(among, func(client string) bool {
		if ctx.Err() != nil || !r.wanted(row(client)) {
			return true
		}

		missing := missingClient(ctx, &r.o, client)
		if missing != nil {
			r.say("the row %q is left out: %v", row(client), missing)
		}
		return missing != nil
	})
}

// layout returns a dataset as it is written for rows before or after merges, and the names of those rows.
func layout(d dataset, row string, merged bool) (_ dataset, name func(client string) string) {
	when := ", before merges"
	if merged {
		when = ", after merges"
		d.uploads = mergeUploads
	}
	return d, func(client string) string { return variant(row, client+when) }
}

// write fills a dataset on each cluster, and makes sure that ours has merged it or not, as its uploads say.
func (r datasetRows) write(ctx context.Context, d dataset, targets ...*target) error {
	for _, t := range targets {
		r.say("%s: writing %d MB to %d partitions", t.column, d.bytes()/1e6, d.partitions)
		if err := d.write(ctx, t); err != nil {
			return err
		}

		if t.ours != nil {
			if err := r.checkMerges(ctx, t, d); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r datasetRows) checkMerges(ctx context.Context, t *target, d dataset) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()

	for {
		merged, err := processes.Metric("thermocline_tiering_gathered_bytes_total", t.serving...)
		switch {
		case err != nil:
			return err
		case d.uploads < mergeUploads && merged > 0:
			return fmt.Errorf("bench: expected no merges after %d uploads of %s, found %.0f bytes merged", d.uploads, d.topic, merged)
		case d.uploads < mergeUploads || merged >= 0.9*float64(d.bytes()): // A segment that was sealed by its age may leave the last one out.
			r.say("%s: of %d MB, %.0f have been merged", t.column, d.bytes()/1e6, merged/1e6)
			return nil
		case !sleep.For(ctx, time.Second):
			return fmt.Errorf("bench: expected the %d bytes of %s to be merged, found %.0f: %w", d.bytes(), d.topic, merged, ctx.Err())
		}
	}
}

// read reads a dataset once. Our brokers are restarted for it, and tell what they have spent.
func (r datasetRows) read(ctx context.Context, t *target, client string, d dataset) (got handout, cost spent, err error) {
	read := func() (_ int64, err error) {
		got, err = readDataset(ctx, &r.o, client, t.seeds, d, "")
		return d.bytes(), err
	}

	if t.ours == nil {
		_, err = read()
	} else {
		cost, err = coldReads(r).fromBrokers(ctx, t, read)
	}
	return got, cost, err
}

// besideKafka has each client read a dataset from both systems in turns. record gets each read that counts.
func (r datasetRows) besideKafka(ctx context.Context, d dataset, clients []string, record func(t *target, client string, got handout, cost spent)) error {
	if len(clients) == 0 {
		return nil
	}

	ours := func() (*target, error) { return r.start(ctx) }
	return r.peer.beside(ctx, false, ours, func(targets []*target) (err error) {
		if err := r.write(ctx, d, targets...); err != nil {
			return err
		}

		for _, client := range clients {
			var got handout
			var cost spent
			w := workload{name: fmt.Sprintf("%s reads %d partitions", client, d.partitions)}
			w.run = func(t *target) (err error) {
				got, cost, err = r.read(ctx, t, client, d)
				return err
			}
			w.record = func(t *target) { record(t, client, got, cost) }

			err = errors.Join(err, r.peer.measure(ctx, w, r.o.readsBy(client), targets...))
		}
		return err
	})
}

func (r datasetRows) distances(ctx context.Context, merged bool) error {
	d, row := layout(month, rowDistance, merged)
	clients := r.clients(ctx, row, java, librdkafka, franz)

	return r.besideKafka(ctx, d, clients, func(t *target, client string, got handout, _ spent) {
		r.say("%s: %s took %.1f s", t.column, client, got.took.Seconds())
		r.putTurn(t.column, row(client), "days", greatestDistance(got.stamps).Hours()/24, false)
	})
}

func (r datasetRows) quiet(ctx context.Context) error {
	wanted := func(client string) string {
		if gets := variant(rowQuietGets, client); r.wanted(gets) {
			return gets
		}
		return variant(rowQuietTime, client)
	}

	return r.besideKafka(ctx, quiet, r.clients(ctx, wanted, java, franz), func(t *target, client string, got handout, cost spent) {
		if t.ours != nil {
			r.putTurn(t.column, variant(rowQuietGets, client), "GETs", cost.gets, false)
		}
		r.putTurn(t.column, variant(rowQuietTime, client), "s", got.took.Seconds(), false)
	})
}

// drifts measures a bound, so its rows have the worst read and not the median.
func (r datasetRows) drifts(ctx context.Context, merged bool) error {
	d, row := layout(unevenMonth, rowDrift, merged)
	clients := r.clients(ctx, row, java, librdkafka, franz)
	if len(clients) == 0 {
		return nil
	}

	return r.alone(ctx, func(t *target) (err error) {
		if err := r.write(ctx, d, t); err != nil {
			return err
		}

		for i, client := range clients {
			const firstReader = 11
			greatest, failed := r.throughReaders(ctx, t, client, d, firstReader+i*r.o.reads())
			if failed == nil {
				beyond := max(greatest-maxDrift, 0)
				r.put(Ours, row(client), "batches", beyond.Seconds()/d.longestBatch().Seconds(), false)
			}
			err = errors.Join(err, failed)
		}
		return err
	})
}

// throughReaders returns the greatest distance of some reads. Each has a new reader, with node ids from first on.
func (r datasetRows) throughReaders(ctx context.Context, t *target, client string, d dataset, first int) (greatest time.Duration, _ error) {
	for i := range r.o.reads() {
		var got handout
		_, err := coldReads(r).fromReader(ctx, t, first+i, func() (_ int64, err error) {
			got, err = readDataset(ctx, &r.o, client, t.seeds, d, readerRack)
			return d.bytes(), err
		})
		if err != nil {
			return 0, err
		}

		distance := greatestDistance(got.stamps)
		r.say("%s took %.1f s, with a distance of %v; a batch covers up to %v", client, got.took.Seconds(), distance, d.longestBatch())
		greatest = max(greatest, distance)
	}
	return greatest, nil
}

func (r datasetRows) wide(ctx context.Context) error {
	if ctx.Err() != nil || !r.wanted(rowWide) {
		return nil
	}

	return r.alone(ctx, func(t *target) error {
		if err := errors.Join(r.write(ctx, narrow, t), r.write(ctx, wide, t)); err != nil {
			return err
		}

		for range turns {
			few, _, err := r.read(ctx, t, franz, narrow)
			if err != nil {
				return err
			}
			many, _, err := r.read(ctx, t, franz, wide)
			if err != nil {
				return err
			}

			megabytes := float64(wide.bytes()) / 1e6
			r.say("%.0f MB/s against %.0f", megabytes/many.took.Seconds(), megabytes/few.took.Seconds())
			r.putTurn(Ours, rowWide, "times", few.took.Seconds()/many.took.Seconds(), true)
		}
		return nil
	})
}

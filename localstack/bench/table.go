package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// print writes the table: a row a measure, a column a system, and how ours
// stands to the row's goal.
func (r *runner) print() {
	fmt.Fprintln(r.o.Out)
	w := tabwriter.NewWriter(r.o.Out, 2, 4, 2, ' ', 0)
	columns := []string{Floor, Ours}
	if r.o.Peer != "" {
		columns = append(columns, KafkaPlain, KafkaFsync)
	}
	if len(r.o.Bootstrap) > 0 {
		columns = []string{yours}
	}
	fmt.Fprint(w, "measure\tunit")
	for _, c := range columns {
		fmt.Fprintf(w, "\t%s", c)
	}
	fmt.Fprintln(w, "\tratio\tmust\taim\treached")

	// The realistic load is the headline, whenever it was measured.
	isHeadline := func(name string) bool { return strings.HasPrefix(name, rowEvents) }
	headline := slices.DeleteFunc(slices.Clone(r.order), func(name string) bool { return !isHeadline(name) })
	others := slices.DeleteFunc(slices.Clone(r.order), isHeadline)

	for _, name := range slices.Concat(headline, others) {
		row := r.rows[name]
		fmt.Fprintf(w, "%s\t%s", row.Name, row.Unit)
		for _, c := range columns {
			fmt.Fprintf(w, "\t%s", row.cell(c))
		}
		fmt.Fprintln(w, row.judgement())
	}
	w.Flush()

	if r.o.Peer != "" {
		fmt.Fprintf(r.o.Out, "\nIn parentheses: the share of Kafka's processor time that Java's compilers took during the measurement.\n"+
			"Kafka is warm if that is under %g %%, or for a lighter load under as much of %g cores. It is cold just after a start.\n", 100*warmShare, lightCores)
	}
}

// cell is what a column shows of a row.
func (row *Row) cell(column string) string {
	text := "-"
	if v, ok := row.Values[column]; ok {
		text = figure(v)
	}
	if spent, ok := row.compiling[column]; ok {
		text += " " + spent.note()
	}
	return text
}

// judgement is the last four columns of a row.
func (row *Row) judgement() string {
	name, _, _ := strings.Cut(row.Name, " (") // The variants of a row share its goal.
	g, ok := goals[strings.TrimSuffix(name, throughReaders)]
	if _, remote := row.Values[yours]; !ok || remote && g.of != itself { // a running cluster has nothing beside it
		return "\t-\t-\t-\t-"
	}
	ratio, reached := "-", "-"
	if v, ok := row.judged(g); ok {
		reached = row.verdict(g, v)
		if row.againstColdKafka(g) {
			reached += ", but Kafka was not warm"
		}
		if g.of != itself {
			ratio = fmt.Sprintf("%.2f", v)
		}
	}
	sign := map[bool]string{true: ">= ", false: "<= "}[row.Higher]
	of := map[against]string{kafka: " x kafka", kafkaDefault: " x kafka", machine: " x machine"}[g.of]
	return fmt.Sprintf("\t%s\t%s%s%s\t%s%s%s\t%s", ratio, sign, bound(g.must), of, sign, bound(g.aim), of, reached)
}

// againstColdKafka tells whether a row is judged by a figure of a Kafka that was not warm.
func (row *Row) againstColdKafka(g goal) bool {
	for column, spent := range row.compiling {
		_, shown := row.Values[column] // A row of ratios does not show what it has divided by.
		if !spent.warm() && (!shown || g.of == kafka || g.of == kafkaDefault && column == KafkaPlain) {
			return true
		}
	}
	return false
}

// bound writes a goal's number.
func bound(v float64) string {
	if v >= 1e6 {
		return fmt.Sprintf("%gM", v/1e6)
	}
	return fmt.Sprintf("%g", v)
}

func figure(v float64) string {
	switch {
	case v >= 10000:
		return fmt.Sprintf("%.0f", v)
	case v >= 100:
		return fmt.Sprintf("%.0f", v)
	case v >= 1:
		return fmt.Sprintf("%.2f", v)
	default:
		return fmt.Sprintf("%.3f", v)
	}
}

// machine measures what no broker can beat here.
func (r *runner) machine(ctx context.Context) error {
	small, err := SyncDelays(r.o.Dir, 4<<10, 500)
	if err != nil {
		return err
	}
	r.put(Floor, "fdatasync of 4 KiB, p50", "ms", ms(small.At(0.5)), false)
	r.put(Floor, "fdatasync of 4 KiB, p99", "ms", ms(small.At(0.99)), false)
	large, err := SyncDelays(r.o.Dir, 1<<20, 100)
	if err != nil {
		return err
	}
	r.put(Floor, "fdatasync of 1 MiB, p50", "ms", ms(large.At(0.5)), false)
	loop, err := LoopbackRate(time.Second)
	if err != nil {
		return err
	}
	r.put(Floor, "loopback, one stream", "MB/s", loop/1e6, true)
	if r.wantedAny(rowProduce, rowOff, rowAck82, rowAck24, rowAck10) {
		return r.floor(ctx)
	}
	return nil
}

// floor runs the three bare nodes as processes of their own.
func (r *runner) floor(ctx context.Context) error {
	b, err := startBareNodes(ctx, &r.o)
	if err != nil {
		return err
	}
	if err = r.floorSpeed(ctx, b.addr, b.pids()); err == nil {
		err = r.floorRates(ctx, b.addr)
	}
	return errors.Join(err, b.close())
}

// floorSpeed is the bare nodes at full speed.
func (r *runner) floorSpeed(ctx context.Context, addr string, pids []int) error {
	before, err := CPUSeconds(pids...)
	if err != nil {
		return err
	}
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	start := time.Now()
	acks, err := floorFlood(ctx, conn, floorMaxSize, 8, min(r.o.Duration, 10*time.Second))
	if err != nil {
		return err
	}
	n, took := len(acks)*floorMaxSize, time.Since(start)
	after, err := CPUSeconds(pids...)
	if err != nil {
		return err
	}
	r.put(Floor, rowProduce, "MB/s", float64(n)/1e6/took.Seconds(), true)
	r.put(Floor, rowProduceCPU, "s/GB", (after-before)/(float64(n)/1e9), false)
	return nil
}

// floorRates is the bare nodes at the fixed rates, for as long as the brokers are measured.
func (r *runner) floorRates(ctx context.Context, addr string) error {
	for _, l := range rates {
		if !r.wanted(l.row) {
			continue
		}
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			return err
		}
		delays, err := floorPaced(ctx, conn, l.mbps*1e6, r.o.Duration)
		if err = errors.Join(err, conn.Close()); err != nil {
			return err
		}
		r.putDelays(Floor, l.row, delays)
	}
	return nil
}

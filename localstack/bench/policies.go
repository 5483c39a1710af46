package bench

import "context"

// rowPolicy begins the rows that compare the ack policies.
const rowPolicy = "ack.policy "

// policyFigures are what a cluster is measured by under each policy.
var policyFigures = []struct {
	name, unit string
	higher     bool
	of         func(full, paced Produced) float64
}{
	{"produce 1 KiB", "MB/s", true, func(full, _ Produced) float64 { return full.MBps() }},
	{"ack p50 at 10 MB/s", "ms", false, func(_, paced Produced) float64 { return ms(paced.Delays.At(0.5)) }},
	{"ack p99 at 10 MB/s", "ms", false, func(_, paced Produced) float64 { return ms(paced.Delays.At(0.99)) }},
}

// policies shows what it costs to wait for every in-sync replica: the same loads on a new
// cluster of each policy.
func (r *runner) policies(ctx context.Context) error {
	names := [...]string{"insync", "quorum"}
	if !r.wantedAny(rowPolicy+names[0], rowPolicy+names[1]) {
		return nil
	}
	var full, paced [len(names)]Produced
	for i, policy := range names {
		t, err := r.settledCluster(ctx, policy, map[string]string{"ack.policy": policy})
		if err != nil {
			return err
		}
		if err = CreateTopic(ctx, t.seeds, "paced", partitions); err == nil {
			paced[i], err = Produce(ctx, t.seeds, Load{Topic: "paced", RecordBytes: 1024, Rate: 10_000_000 / 1024, Duration: r.o.Duration}, t.pids)
		}
		if err == nil {
			full[i], err = r.steady(ctx, t, "kib")
		}
		if err := joinClose(err, t); err != nil {
			return err
		}
	}
	for _, f := range policyFigures {
		for i, policy := range names {
			r.put(Ours, rowPolicy+policy+": "+f.name, f.unit, f.of(full[i], paced[i]), f.higher)
		}
	}
	return nil
}

package clustercmd

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"thermocline/cmd/cli"
	"thermocline/metadata"
	"thermocline/metadata/controller"
)

func printStatus(out io.Writer, r *controller.Report) error {
	t := cli.Table(out, "BROKER", "RACK", "STATE", "REPLICAS", "LEADS", "PARTITIONS", "SLOTS", "MB/S")
	for _, b := range r.Brokers {
		fmt.Fprintf(t, "%d\t%s\t%s\t%d\t%d\t%s\n", b.ID, cli.OrDash(b.Rack), state(b), b.Replicas, b.Leads, share(b.Share))
	}
	fmt.Fprintln(t, "\nSHARD\tBROKERS\tLEADER\tPARTITIONS\tSLOTS\tMB/S\tNOTE")
	for _, s := range r.Shards {
		fmt.Fprintf(t, "%d\t%s\t%s\t%s\t%s\n", s.ID, brokers(s.Brokers...), brokers(s.Leader), share(s.Share), note(s))
	}
	printFlows(t, r.Moving, "waiting")
	if members := etcdMembers(r); len(members) > 0 {
		fmt.Fprintf(t, "\nThe embedded etcd's members are %s.\n", brokers(members...))
	}
	if len(r.Steps)+len(r.Planned) > 0 {
		fmt.Fprintln(t, "\nThe cluster is not balanced: see thermocline cluster plan.")
	}
	return t.Flush()
}

func etcdMembers(r *controller.Report) (members []metadata.BrokerID) {
	for _, b := range r.Brokers {
		if b.EtcdMember {
			members = append(members, b.ID)
		}
	}
	return members
}

func replicasMove(r *controller.Report) bool {
	return slices.ContainsFunc(r.Shards, func(s controller.ShardReport) bool { return s.Joining != metadata.NoBroker })
}

func isEmptyPlan(r *controller.Report) bool {
	return len(r.Steps)+len(r.Planned) == 0 && !replicasMove(r) && !slices.ContainsFunc(r.Moving, isUnderWay)
}

func printPlan(out io.Writer, r *controller.Report) error {
	if isEmptyPlan(r) {
		_, err := fmt.Fprintln(out, "Nothing needs to move.")
		return err
	}
	header := "Shards stay where they are."
	if replicasMove(r) {
		header = "Replicas are moving: see thermocline cluster status."
	}
	if len(r.Steps) > 0 {
		header = "STEP\tSHARD\tFROM BROKER\tTO BROKER\tWHY"
	}
	t := cli.Table(out, header)
	for _, s := range r.Steps {
		fmt.Fprintf(t, "%s\t%d\t%s\t%s\t%s\n", s.Action, s.Shard, brokers(s.From), brokers(s.To), s.Why)
	}
	printFlows(t, r.Moving, "waiting")
	printFlows(t, r.Planned, "planned")
	printWaits(t, r)
	return t.Flush()
}

func printWaits(out io.Writer, r *controller.Report) {
	if r.Waits != "" {
		_, _ = fmt.Fprintf(out, "\nThe cluster does not balance itself now: %s.\n", r.Waits)
	}
}

func printFlows(t io.Writer, flows []controller.Flow, before metadata.MovePhase) {
	if len(flows) > 0 {
		fmt.Fprintln(t, "\nFROM SHARD\tTO SHARD\tPARTITIONS\tSLOTS\tMOVE")
	}
	for _, f := range flows {
		fmt.Fprintf(t, "%d\t%d\t%d\t%d\t%s\n", f.From, f.To, f.Partitions, f.Slots, cmp.Or(f.Phase, before))
	}
}

func state(b controller.BrokerReport) string {
	is := "away"
	if b.Alive {
		is = "alive"
	}
	switch {
	case b.Drained && b.Replicas > 0:
		return is + ", draining"
	case b.Drained:
		return is + ", drained"
	}
	return is
}

func note(s controller.ShardReport) string {
	switch {
	case s.Leaving != metadata.NoBroker && s.Leaving == s.Joining:
		return fmt.Sprintf("broker %d rejoins", s.Joining)
	case s.Leaving != metadata.NoBroker:
		return fmt.Sprintf("a replica moves from broker %d to %d", s.Leaving, s.Joining)
	case s.Joining != metadata.NoBroker:
		return fmt.Sprintf("broker %d joins", s.Joining)
	case s.Pinned:
		return "made for a reassignment"
	}
	return "-"
}

func share(s controller.Share) string {
	return fmt.Sprintf("%d\t%d\t%.1f", s.Partitions, s.Slots, float64(s.BytesPerSecond)/1e6)
}

func brokers(ids ...metadata.BrokerID) string {
	var numbers []int32
	for _, id := range ids {
		if id != metadata.NoBroker {
			numbers = append(numbers, int32(id))
		}
	}
	return cli.OrDash(cli.JoinInts(numbers))
}

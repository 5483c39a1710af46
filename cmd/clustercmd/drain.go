package clustercmd

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/cmd/cli"
	"thermocline/metadata"
	"thermocline/metadata/controller"
	"thermocline/metadata/settings"
)

// Drain is `thermocline broker drain`.
func Drain() *cobra.Command {
	var c cli.Cluster
	cmd := &cobra.Command{
		Use:   "drain ID",
		Short: "Move all replicas and leaders off a broker",
		Long: `Transfer a broker's leadership, and recreate its replicas on other brokers:
each new one has caught up before the old one goes. Only what is not in the object
store is copied. It works for a broker that is down, too, while each of its shards
has a leader. It takes at least shard.replicas others.
A drained broker gets nothing again until --cancel.
It moves whole shards: 'thermocline cluster balance' evens the partitions afterwards.

A member of the embedded etcd gives its place to a broker that is not one. If there is
no such broker, it stays a member until one is started.`,
		Example: `  thermocline broker drain 4
  thermocline broker drain 4 --cancel`,
		Args: cli.NameOf("broker", "4"),
	}
	c.AddFlag(cmd)
	wait, cancel := waitFlag(cmd), cmd.Flags().Bool("cancel", false, "end the drain, so that the broker gets replicas again")
	cmd.RunE = connected(&c, func(s *session, args []string) error {
		if *cancel {
			if _, err := find(s.report, args[0]); err != nil {
				return err
			}
			if err := s.alter(kadm.SubtractConfig, settings.Drained, args[0]); err != nil {
				return err
			}
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "Broker %s is not drained.\n", cli.Shown(args[0]))
			return err
		}
		if err := drainable(s.report, args[0]); err != nil {
			return err
		}
		if err := s.alter(kadm.AppendConfig, settings.Drained, args[0]); err != nil || !*wait {
			return err
		}
		var last *controller.Report
		err := s.await(fmt.Sprintf("Broker %s has no replicas any more.", args[0]), func(r *controller.Report) (string, error) {
			last = r
			return draining(r, args[0])
		})
		if err == nil {
			_, err = fmt.Fprintln(cmd.OutOrStdout(), mayStop(last, args[0]))
		}
		return err
	})
	return cmd
}

func find(r *controller.Report, id string) (controller.BrokerReport, error) {
	var ids []metadata.BrokerID
	for _, b := range r.Brokers {
		if ids = append(ids, b.ID); fmt.Sprint(b.ID) == id {
			return b, nil
		}
	}
	return controller.BrokerReport{}, fmt.Errorf("there is no broker %s: name the node.id of one of %s", cli.Shown(id), brokers(ids...))
}

// drainable says why a broker's replicas would have nowhere to go.
func drainable(r *controller.Report, id string) error {
	leaving, err := find(r, id)
	if err != nil {
		return err
	}
	others := 0
	for _, b := range r.Brokers {
		if b.Alive && !b.Drained && b.ID != leaving.ID {
			others++
		}
	}
	for _, s := range r.Shards {
		if slices.Contains(s.Brokers, leaving.ID) && others < len(s.Brokers) {
			return fmt.Errorf("shard %d needs %d brokers, and %d would be left: start another one first (a restart needs no drain)", s.ID, len(s.Brokers), others)
		}
	}
	return nil
}

// draining says what a broker still has.
func draining(r *controller.Report, id string) (string, error) {
	b, err := find(r, id)
	if err != nil {
		return "", err
	}
	if b.Drained && b.Replicas == 0 {
		return r.EtcdChange, nil
	}
	has := fmt.Sprintf("broker %d: replicas %d, leaders %d", b.ID, b.Replicas, b.Leads)
	for _, s := range r.Steps {
		if s.Action == controller.Stay && s.From == b.ID {
			return fmt.Sprintf("%s; shard %d waits: %s", has, s.Shard, s.Why), nil
		}
	}
	return has, nil
}

// mayStop says whether the embedded etcd can do without a drained broker.
func mayStop(r *controller.Report, id string) string {
	members := etcdMembers(r)
	switch b, _ := find(r, id); { // it was there for the drain
	case b.EtcdMember:
		return "It is still a member of the embedded etcd, which needs a majority of its members: " + r.EtcdBlocked + "."
	case len(members) > 0:
		return fmt.Sprintf("It can be stopped. The embedded etcd's members are %s: readers and new brokers need them in etcd.initial.cluster.", brokers(members...))
	}
	return "It can be stopped, unless the embedded etcd needs it for its majority." // of which an older release tells nothing
}

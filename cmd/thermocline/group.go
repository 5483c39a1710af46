package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/cli"
	"thermocline/cmd/cli/groups"
)

// groupOptions are what every group command knows.
type groupOptions struct {
	cli.Cluster
	output cli.Output
}

// groupClient has the plain client too, for the requests that kadm lacks.
type groupClient struct {
	*kadm.Client
	kafka *kgo.Client
}

func connectForGroups(ctx context.Context, c *cli.Cluster) (groupClient, error) {
	cl, err := c.Client(ctx, groups.OffsetsByName())
	if err != nil {
		return groupClient{}, err
	}
	return groupClient{kadm.NewClient(cl), cl}, nil
}

// run is Cluster.Run with a groupClient.
func (o *groupOptions) run(do func(*cobra.Command, groupClient, []string) error) func(*cobra.Command, []string) error {
	return runWithClient(&o.Cluster, do)
}

func runWithClient(c *cli.Cluster, do func(*cobra.Command, groupClient, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		adm, err := connectForGroups(cmd.Context(), c)
		if err != nil {
			return err
		}
		defer adm.Close()
		return do(cmd, adm, args)
	}
}

func groupCommand() *cobra.Command {
	o := &groupOptions{}
	cmd := &cobra.Command{
		Use:   "group",
		Short: "List, describe, reset, configure and delete consumer, share and Streams groups",
		Long: `List, describe, reset and delete groups, of any Kafka cluster.

Consumers that name the same group share a topic's partitions, and the cluster
remembers for the group how far each partition has been read: its committed
offsets. A group comes into being when a consumer joins it or its offsets are
set, and is kept while it is empty, so that the next consumer goes on where the
last one stopped. Its lag is what is in the partitions and not yet committed.

In a share group, members take single records from the same partitions. In place
of a committed offset it has a start offset, before which every record is
finished; its lag counts the unfinished ones. A Streams group is a Kafka Streams
application with group.protocol=streams: it commits offsets, and its members are
assigned tasks.

Offsets are changed and deleted only while the group is empty: a running member
would go on from where it is and commit over what was set.`,
		Example: `  thermocline consume flights --group audit        read as a member of the group
  thermocline consume jobs --share-group workers   work off a queue with others
  thermocline group list --state stable,empty      which groups there are
  thermocline group describe audit                 who reads what, and how far it is
  thermocline group lag                            how far every group is behind
  thermocline group lag audit --watch 5s           the same for one group, again and again
  thermocline group reset-offsets audit --topic flights --to-earliest --dry-run
  thermocline group reset-offsets audit --all-topics --by-duration 36h
  thermocline group config workers --set share.delivery.count.limit=3
  thermocline group delete audit billing`,
		PersistentPreRunE: func(*cobra.Command, []string) error { return o.output.Check() },
	}
	o.Cluster.AddFlag(cmd)
	o.output.AddFlag(cmd)
	cmd.AddCommand(groupList(o), groupDescribe(o), groupLag(o), groupReset(o), groupConfig(o), groupDelete(o), groupDeleteOffsets(o))
	o.Cluster.CompleteNames(cmd)
	return cmd
}

// listedGroup is one line of the list.
type listedGroup struct {
	Group       string `json:"group"`
	Type        string `json:"type"`
	State       string `json:"state"`
	Protocol    string `json:"protocol"`
	Coordinator int32  `json:"coordinator"`
	// Lag is nil if the group has no offsets, or a part of it is unknown.
	Lag *int64 `json:"lag"`
}

// The words of Kafka for a group's state and type.
var (
	groupStates = []string{"Empty", "Stable", "PreparingRebalance", "CompletingRebalance", "Assigning", "Reconciling", "NotReady", "Dead"}
	groupTypes  = []string{"classic", "consumer", "share", "streams"}
)

func groupList(o *groupOptions) *cobra.Command {
	var states, types []string
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List groups with type, state, protocol and lag",
		Long: `List groups. Type is classic (members divide the partitions among themselves),
consumer (the cluster divides them, KIP-848), share (members take single records,
KIP-932) or streams (Kafka Streams, KIP-1071). Protocol is "consumer" for ordinary
consumers, "connect" for Kafka Connect, and empty for offsets that were set without
any member. Lag is a dash if the group has no offsets, or a part of it is unknown:
thermocline group lag GROUP says which.`,
		Example: `  thermocline group list
  thermocline group list --state empty --type classic
  thermocline group list --output json`,
		Args: cobra.NoArgs,
		PreRunE: func(*cobra.Command, []string) error {
			if err := knownWords("--state", states, groupStates); err != nil {
				return err
			}
			return knownWords("--type", types, groupTypes)
		},
		RunE: o.run(func(cmd *cobra.Command, adm groupClient, _ []string) error {
			listed, failed := listGroups(cmd.Context(), adm, cmd.ErrOrStderr(), coordinatorWithin)
			out := []listedGroup{}
			for _, g := range listed.Sorted() {
				l := listedGroup{g.Group, g.GroupType, g.State, g.ProtocolType, g.Coordinator, nil}
				if l.Type == "" {
					l.Type = "classic" // a broker that does not say knows no other
				}
				if wanted(states, l.State) && wanted(types, l.Type) {
					out = append(out, l)
				}
			}
			addLags(cmd.Context(), adm.Client, out)
			err := o.output.Print(cmd, out, func(w io.Writer) error { return printList(w, out) })
			return errors.Join(failed, err)
		}),
	}
	cmd.Flags().StringSliceVar(&states, "state", nil, "only groups in these states: "+strings.Join(groupStates, ", "))
	cmd.Flags().StringSliceVar(&types, "type", nil, "only groups of these types: "+strings.Join(groupTypes, ", "))
	return cmd
}

func printList(out io.Writer, listed []listedGroup) error {
	w := cli.Table(out, "GROUP", "TYPE", "STATE", "PROTOCOL", "COORDINATOR", "LAG")
	for _, g := range listed {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%d\t%s\n", cli.Shown(g.Group), g.Type, cli.OrDash(g.State), cli.OrDash(g.Protocol), g.Coordinator, numberOrDash(g.Lag))
	}
	return w.Flush()
}

func knownWords(flag string, given, known []string) error {
	for _, g := range given {
		if !wanted(known, g) {
			return fmt.Errorf("%s is one of %s, not %q", flag, strings.Join(known, ", "), g)
		}
	}
	return nil
}

// wanted tells whether a filter lets a word pass; none lets all.
func wanted(filter []string, word string) bool {
	return len(filter) == 0 || slices.ContainsFunc(filter, func(f string) bool { return strings.EqualFold(f, word) })
}

func numberOrDash(n *int64) string {
	if n == nil {
		return "-"
	}
	return strconv.FormatInt(*n, 10)
}

func groupDelete(o *groupOptions) *cobra.Command {
	return &cobra.Command{
		Use:   "delete GROUP…",
		Short: "Delete groups and their committed offsets",
		Long: `Delete groups and their committed offsets. A group with members is not deleted:
stop them first. Topics and their records are not touched, nor are the internal
topics of a Streams group.`,
		Example: "  thermocline group delete audit billing",
		Args:    cli.NamesOf("group", "audit"),
		RunE: o.Run(func(cmd *cobra.Command, adm *kadm.Client, args []string) error {
			until := time.Now().Add(coordinatorWithin)
			return each("group", args, func(name string) error {
				if err := patiently(cmd.Context(), until, func() error { return deleteGroup(cmd.Context(), adm, name) }); err != nil {
					return err
				}
				return o.output.Print(cmd, map[string]string{"deleted": name}, func(w io.Writer) error {
					_, err := fmt.Fprintf(w, "deleted %s\n", cli.Shown(name))
					return err
				})
			})
		}),
	}
}

func deleteGroup(ctx context.Context, adm *kadm.Client, name string) error {
	a, err := adm.DeleteGroup(ctx, name)
	switch {
	case errors.Is(a.Err, kerr.GroupIDNotFound) || errors.Is(err, kerr.GroupIDNotFound):
		return cli.Refused(kerr.GroupIDNotFound, "") // the brokers' own words name it again
	case a.Err != nil:
		return cli.Refused(a.Err, a.ErrMessage)
	case err != nil:
		return cli.Refused(err, "")
	}
	return nil
}

func groupDeleteOffsets(o *groupOptions) *cobra.Command {
	var s groupScope
	cmd := &cobra.Command{
		Use:   "delete-offsets GROUP",
		Short: "Forget a group's committed offsets of some topics",
		Long: `Forget a group's committed offsets of some topics or partitions: its consumers
begin there as if they had never read them. Members may run as long as none of
them reads these topics. A share group must be empty, and forgets whole topics.`,
		Example: `  thermocline group delete-offsets audit --topic flights
  thermocline group delete-offsets audit --topic flights:0,1 --topic trains`,
		Args:    cli.NameOf("group", "audit"),
		PreRunE: func(*cobra.Command, []string) error { return s.check() },
		RunE: o.run(func(cmd *cobra.Command, adm groupClient, args []string) error {
			g, err := loadGroup(cmd.Context(), adm, args[0], time.Now().Add(coordinatorWithin))
			if err != nil {
				return err
			}
			if err := checkShareDeletion(g, &s); err != nil {
				return err
			}
			chosen := s.ofCommitted(g)
			if missing := s.without(chosen); len(missing) > 0 {
				return fmt.Errorf("group %s has no committed offset of %s: nothing was deleted (see thermocline group describe %s)",
					cli.Shown(g.Group), strings.Join(missing, ", "), cli.Shown(g.Group))
			}
			if len(chosen) == 0 {
				return fmt.Errorf("group %s has no committed offsets: there is nothing to delete", cli.Shown(g.Group))
			}
			var answers kadm.DeleteOffsetsResponses
			err = patiently(cmd.Context(), time.Now().Add(coordinatorWithin), func() (err error) {
				if g.Type == groups.Share {
					answers, err = deleteShareOffsets(cmd.Context(), adm.Client, g.Group, chosen)
				} else {
					answers, err = adm.DeleteOffsets(cmd.Context(), g.Group, chosen)
				}
				return err
			})
			if err != nil {
				return fmt.Errorf("group %s: %w", cli.Shown(g.Group), cli.Refused(err, ""))
			}
			return o.reportDeleted(cmd, g.Group, chosen, answers)
		}),
	}
	s.addFlags(cmd)
	return cmd
}

func (o *groupOptions) reportDeleted(cmd *cobra.Command, group string, chosen kadm.TopicsSet, answers kadm.DeleteOffsetsResponses) error {
	var names []string
	for _, t := range chosen.Sorted() {
		for _, p := range t.Partitions {
			names = append(names, fmt.Sprintf("%s/%d", t.Topic, p))
		}
	}
	deleted := []string{}
	err := each("partition", names, func(name string) error {
		topic, number, _ := strings.Cut(name, "/")
		p, _ := strconv.ParseInt(number, 10, 32) // written just above
		if err, _ := answers.Lookup(topic, int32(p)); err != nil {
			return cli.Refused(err, "")
		}
		deleted = append(deleted, name)
		return nil
	})
	printed := o.output.Print(cmd, map[string]any{"group": group, "deleted": deleted}, func(w io.Writer) error {
		for _, d := range deleted {
			fmt.Fprintf(w, "%s: forgot %s\n", cli.Shown(group), d)
		}
		return nil
	})
	if err == nil {
		err = printed
	}
	return err
}

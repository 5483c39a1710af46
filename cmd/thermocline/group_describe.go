package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"thermocline/cmd/cli"
	"thermocline/cmd/cli/groups"
)

func groupDescribe(o *groupOptions) *cobra.Command {
	return &cobra.Command{
		Use:   "describe GROUP…",
		Short: "Show members, what each is assigned, the coordinator and the offsets",
		Long: `Show a group: its state, its coordinator, its members and what each is assigned,
and how far every partition has been read. COMMITTED is where a consumer would go
on, END where the next record will be written, LAG what lies between them.

A share group has START-OFFSET in place of COMMITTED: every record before it is
finished, and LAG counts the unfinished ones from there on. A Streams group shows
its members' tasks (0_3 is partition 3 of subtopology 0) and its topology's topics.`,
		Example: "  thermocline group describe audit\n  thermocline group describe audit --output json",
		Args:    cli.NamesOf("group", "audit"),
		RunE: o.run(func(cmd *cobra.Command, adm groupClient, args []string) error {
			loaded, failed := loadGroups(cmd.Context(), adm, args)
			err := o.output.Print(cmd, loaded, func(w io.Writer) error {
				for i, g := range loaded {
					if i > 0 {
						fmt.Fprintln(w)
					}
					if err := g.describe(w); err != nil {
						return err
					}
				}
				return nil
			})
			return errors.Join(failed, err)
		}),
	}
}

// loadGroups loads each; what cannot be loaded is in the error.
func loadGroups(ctx context.Context, adm groupClient, names []string) ([]*groupState, error) {
	loaded := []*groupState{}
	var errs []error
	until := time.Now().Add(coordinatorWithin)
	for _, n := range names {
		g, err := loadGroup(ctx, adm, n, until)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		loaded = append(loaded, g)
	}
	return loaded, errors.Join(errs...)
}

func (g *groupState) describe(out io.Writer) error {
	cli.Field(out, "group", cli.Shown(g.Group))
	cli.Field(out, "type", g.Type)
	cli.Field(out, "state", g.State)
	cli.Field(out, "protocol", cli.OrDash(g.Protocol))
	cli.Field(out, "assignor", cli.OrDash(g.Assignor))
	if g.Epoch >= 0 {
		cli.Field(out, "epoch", g.Epoch)
	}
	cli.Field(out, "coordinator", fmt.Sprintf("broker %d (%s)", g.Coordinator, g.CoordinatorAddr))
	cli.Field(out, "members", len(g.Members))
	if len(g.Members) > 0 {
		fmt.Fprintln(out)
		if err := g.memberTable(out); err != nil {
			return err
		}
	}
	if g.Topology != nil && len(g.Topology.Subtopologies) > 0 {
		fmt.Fprintln(out)
		if err := topologyTable(out, g.Topology); err != nil {
			return err
		}
	}

	switch {
	case len(g.Offsets) > 0:
		fmt.Fprintln(out)
		return g.offsetTable(out)
	case g.Type == groups.Share:
		fmt.Fprintln(out, "\nit has no start offsets", inVisibleTopics)
	default:
		fmt.Fprintln(out, "\nno offsets are committed", inVisibleTopics)
	}
	return nil
}

func (g *groupState) memberTable(out io.Writer) error {
	if g.Type == groups.Streams {
		return g.taskTable(out)
	}
	w := cli.Table(out, "MEMBER", "CLIENT", "HOST", "TOPICS", "ASSIGNED")
	for _, m := range g.Members {
		assigned := partitionText(m.Assigned)
		if m.Target != nil {
			assigned += " → " + partitionText(m.Target)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\n", m.columns(), cli.OrDash(strings.Join(m.Topics, ",")), assigned)
	}
	return w.Flush()
}

// columns are MEMBER, CLIENT and HOST.
func (m groupMember) columns() string {
	id := cli.Shown(m.ID)
	if m.Instance != "" {
		id = cli.Shown(m.Instance) + " (" + id + ")"
	}
	return id + "\t" + cli.Shown(m.Client) + "\t" + strings.TrimPrefix(m.Host, "/")
}

// partitionText writes flights[0 1 2] trains[0].
func partitionText(set map[string][]int32) string {
	var parts []string
	for _, t := range slices.Sorted(maps.Keys(set)) {
		parts = append(parts, fmt.Sprintf("%s%v", t, set[t]))
	}
	return cli.OrDash(strings.Join(parts, " "))
}

func (g *groupState) offsetTable(out io.Writer) error {
	position, readers := "COMMITTED", "MEMBER"
	if g.Type == groups.Share {
		position, readers = "START-OFFSET", "MEMBERS"
	}
	w := cli.Table(out, "TOPIC", "PARTITION", position, "END", "LAG", readers, "NOTE")
	for _, o := range g.Offsets {
		if readers = cli.OrDash(o.Member); g.Type == groups.Share {
			readers = fmt.Sprint(len(o.Members))
		}
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%s\t%s\t%s\n", o.Topic, o.Partition,
			numberOrDash(o.Committed), numberOrDash(o.End), numberOrDash(o.Lag), readers, o.note())
	}
	fmt.Fprintf(w, "total\t%d\t\t\t%d\t\t%s\n", len(g.Offsets), g.Lag, g.leftOutText())
	return w.Flush()
}

// lagSummary is one group of `group lag` without names.
type lagSummary struct {
	Group      string `json:"group"`
	State      string `json:"state"`
	Members    int    `json:"members"`
	Partitions int    `json:"partitions"`
	Lag        int64  `json:"lag"`
	// Uncommitted counts partitions of the same topics without a committed
	// offset, which Lag leaves out; UncommittedRecords is what is in them.
	Uncommitted        int   `json:"uncommitted_partitions"`
	UncommittedRecords int64 `json:"uncommitted_records"`
	// Unknown counts partitions that Lag leaves out because they could not be read.
	Unknown int `json:"unknown_partitions,omitempty"`
}

func groupLag(o *groupOptions) *cobra.Command {
	var watch time.Duration
	cmd := &cobra.Command{
		Use:   "lag [GROUP…]",
		Short: "Show how far groups are behind, for each partition and in total",
		Long: `Show how many records lie between what a group has committed and the end of each
partition, and the total. Without a name: the total of every group. A partition
without a committed offset has no lag, since where its reader begins is the
reader's own setting; such partitions are counted beside it. The lag of a share
group is the number of records that it has not finished. Topics that you may not
describe are left out.

--watch 5s repeats it every five seconds until Ctrl-C; with --output json each update is one line.`,
		Example: `  thermocline group lag
  thermocline group lag audit
  thermocline group lag audit --watch 2s
  thermocline group lag --watch 10s --output json | jq '.[] | select(.lag > 1000)'`,
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("watch") && watch < 100*time.Millisecond {
				return fmt.Errorf("--watch is an interval of 100ms or more, not %v", watch)
			}
			return nil
		},
		RunE: o.run(func(cmd *cobra.Command, adm groupClient, args []string) error {
			if watch == 0 {
				return o.lagOnce(cmd, adm, args)
			}
			return o.lagAgain(cmd, adm, args, watch)
		}),
	}
	cmd.Flags().DurationVarP(&watch, "watch", "w", 0, "repeat at this interval, such as 5s, until Ctrl-C")
	return cmd
}

// lagAgain looks again and again. A look that fails is said and not the end:
// brokers come back.
func (o *groupOptions) lagAgain(cmd *cobra.Command, adm groupClient, args []string, every time.Duration) error {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		if o.output.Form == "table" {
			if cli.IsTerminal(cmd.OutOrStdout()) {
				fmt.Fprint(cmd.OutOrStdout(), "\033[H\033[2J")
			}
			fmt.Fprintln(cmd.OutOrStdout(), time.Now().Format(time.RFC3339))
		}
		if err := o.lagOnce(cmd, adm, args); err != nil && cmd.Context().Err() == nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "thermocline: %v\n", err)
		}
		select {
		case <-cmd.Context().Done():
			return nil
		case <-tick.C:
		}
	}
}

func (o *groupOptions) lagOnce(cmd *cobra.Command, adm groupClient, names []string) error {
	if len(names) == 0 {
		return o.lagOfAll(cmd, adm)
	}
	loaded, failed := loadGroups(cmd.Context(), adm, names)
	err := o.output.Print(cmd, loaded, func(w io.Writer) error {
		for i, g := range loaded {
			if i > 0 {
				fmt.Fprintln(w)
			}
			fmt.Fprintf(w, "%s: %s, %d %s, %s\n", cli.Shown(g.Group), g.State, len(g.Members), cli.Plural(len(g.Members), "member", "members"), g.lagText())
			if err := g.offsetTable(w); err != nil {
				return err
			}
		}
		return nil
	})
	return errors.Join(failed, err)
}

func (o *groupOptions) lagOfAll(cmd *cobra.Command, adm groupClient) error {
	listed, failed := listGroups(cmd.Context(), adm, cmd.ErrOrStderr(), coordinatorWithin)
	var names []string
	for _, l := range listed.Sorted() {
		if l.GroupType == "" || wanted(groupTypes, l.GroupType) {
			names = append(names, l.Group)
		}
	}
	loaded, some := loadGroups(cmd.Context(), adm, names)
	sums := []lagSummary{}
	for _, g := range loaded {
		sums = append(sums, lagSummary{g.Group, g.State, len(g.Members), len(g.Offsets), g.Lag, g.Uncommitted, g.UncommittedRecords, g.Unknown})
	}
	err := o.output.Print(cmd, sums, func(out io.Writer) error {
		w := cli.Table(out, "GROUP", "STATE", "MEMBERS", "PARTITIONS", "LAG", "NOTE")
		for i, s := range sums {
			fmt.Fprintf(w, "%s\t%s\t%d\t%d\t%d\t%s\n", cli.Shown(s.Group), s.State, s.Members, s.Partitions, s.Lag, loaded[i].leftOutText())
		}
		return w.Flush()
	})
	return errors.Join(failed, some, err)
}

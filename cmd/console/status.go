package console

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"thermocline/cmd/cli"
	"thermocline/cmd/console/survey"
	"thermocline/ingest/headroom"
	"thermocline/metadata"
	"thermocline/tiering/object"
)

// StatusCommand shows the console's first screen in a terminal.
func StatusCommand() *cobra.Command {
	var o cli.Output
	var broker client
	var file string
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show whether all is well, and what to do if it is not",
		Long: `Show a cluster's health: what is wrong and what to do about it, its traffic, its
brokers and shards, and what would be missing if all brokers were lost now.

Any broker reports on the whole cluster. The exit code is 1 if somebody should act.
The same, and more, is in a browser at the same address.`,
		Example: `  thermocline status
  thermocline status --config /etc/thermocline/broker.yaml
  thermocline status --http b1:9644,b2:9644 --command-config certs/admin.properties`,
		Args:    cobra.NoArgs,
		PreRunE: func(*cobra.Command, []string) error { return o.Check() },
		RunE: func(cmd *cobra.Command, _ []string) error {
			if file != "" {
				_, done, err := broker.useConfig(cmd, file)
				if err != nil {
					return err
				}
				defer done()
			}

			var c survey.Cluster
			if err := broker.call(cmd.Context(), http.MethodGet, "/cluster", nil, &c); err != nil {
				return err
			}
			if err := o.Print(cmd, &c, func(out io.Writer) error { return printStatus(out, &c) }); err != nil || !c.Health.Grave() {
				return err
			}
			return errors.New(c.Health.What)
		},
	}
	cmd.Flags().StringVar(&file, "config", "", "the configuration file (YAML) of the broker on this machine, for its address and certificate")
	o.AddFlag(cmd)
	broker.addFlags(cmd)
	return cmd
}

func printStatus(out io.Writer, c *survey.Cluster) error {
	if len(c.Findings) == 0 {
		fmt.Fprintln(out, c.Health.What)
	}
	for _, f := range c.Findings {
		if fmt.Fprintf(out, "%-9s %s\n", strings.ToUpper(f.Level), f.What); f.Do != "" {
			fmt.Fprintf(out, "%-9s %s\n", "", f.Do)
		}
	}
	fmt.Fprintln(out)
	cli.Field(out, "cluster", c.ID)
	cli.Field(out, "traffic", fmt.Sprintf("%s/s in, %s/s out, ack p99 %s", megabytes(c.Flow.In), megabytes(c.Flow.Out), p99(c.Flow)))
	cli.Field(out, "store", c.Store.URL)
	for _, n := range c.Store.Bucket {
		if n.Severity == object.Note { // the others are findings
			cli.Field(out, "", n.Found)
		}
	}
	if c.TimeToFull != nil && *c.TimeToFull < headroom.Never.Seconds() {
		cli.Field(out, "store outage", "the first log would be full in "+survey.Span(*c.TimeToFull))
	}
	cli.Field(out, "restorable", restorable(&c.Restore, c.At))
	if c.Restore.Copy != nil {
		cli.Field(out, "copy", c.Restore.Copy.Summary())
	}
	return errors.Join(printBrokers(out, c), printShards(out, c))
}

func printBrokers(out io.Writer, c *survey.Cluster) error {
	fmt.Fprintln(out)
	t := cli.Table(out, "BROKER", "ADDRESS", "STATE", "IN", "OUT", "ACK P99", "LOG")
	for _, b := range c.Brokers {
		figures := "-\t-\t-\t-"
		if b.Log != nil {
			figures = fmt.Sprintf("%s/s\t%s/s\t%s\t%d %% full", megabytes(b.Flow.In), megabytes(b.Flow.Out), p99(b.Flow), 100*b.Log.Used/max(b.Log.Max, 1))
		}
		state := b.State
		if state == survey.Away { // the findings' word; JSON keeps its value
			state = "down"
		}
		fmt.Fprintf(t, "%d\t%s\t%s\t%s\n", b.ID, b.Address, state, figures)
	}
	return t.Flush()
}

func printShards(out io.Writer, c *survey.Cluster) error {
	fmt.Fprintln(out)
	t := cli.Table(out, "SHARD", "LEADER", "IN SYNC", "PARTITIONS", "NOT UPLOADED", "SNAPSHOT AGE")
	for _, s := range c.Shards {
		leader, figures, following := "none", "-\t-\t-\t-", 0
		if s.Leader != metadata.NoBroker {
			leader = fmt.Sprint(s.Leader)
		}
		for _, r := range s.Replicas {
			if r.Follows {
				following++
			}
		}
		if s.Term > 0 {
			figures = fmt.Sprintf("%d of %d\t%d\t%d bytes, %s\t%s", following, len(s.Replicas), s.Partitions, s.PendingBytes, survey.Span(s.PendingAge), survey.Span(s.StateAge))
		}
		fmt.Fprintf(t, "%d\t%s\t%s\n", s.ID, leader, figures)
	}
	return t.Flush()
}

func megabytes(n float64) string { return fmt.Sprintf("%.2f MB", n/1e6) }

func p99(f survey.Flow) string {
	if f.AckP99 == 0 {
		return "-"
	}
	return fmt.Sprintf("%.1f ms", 1000*f.AckP99)
}

func restorable(r *survey.Restore, now int64) string {
	switch {
	case r.TakenBy != "":
		return "another cluster was restored from the store and has taken it over: stop this one"
	case r.Cut == 0:
		return "records only: the store has no checkpoint of this cluster yet"
	}
	ago := func(ms int64) string {
		return survey.Span((time.Duration(max(0, now-ms)) * time.Millisecond).Seconds())
	}
	return fmt.Sprintf("checkpoint %d, written %s ago; the oldest that is kept, %s ago", r.Cut, ago(r.Written), ago(r.Oldest))
}

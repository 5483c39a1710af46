package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/cli"
)

// emptiedReport says what topic empty has deleted.
type emptiedReport struct {
	*trimReport
	// Message is the text form. Version 0.2.0 printed that for JSON too, so scripts may look for it.
	Message string `json:"message"`
}

func topicEmpty(c *cli.Cluster, o *cli.Output) *cobra.Command {
	var dryRun, withTable, yes bool

	cmd := &cobra.Command{
		Use:   "empty TOPIC…",
		Short: "Delete all records of topics, and keep their settings and the groups' offsets",
		Args:  cli.NamesOf("topic", "flights"),
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "delete nothing: show what would be deleted")
	cmd.Flags().BoolVar(&withTable, "with-table", false, withTableHelp)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, yesToTableHelp)

	cmd.RunE = withClient(c, func(cmd *cobra.Command, cl *kgo.Client, args []string) error {
		return each("topic", args, func(topic string) error {
			report, err := planTrim(cmd.Context(), cl, topic, "end", nil)
			if err != nil {
				return err
			}

			report.DryRun, report.withTable, report.yes = dryRun, withTable, yes
			if err := report.carryOut(cmd, cl); err != nil {
				return err
			}

			if dryRun {
				return o.Print(cmd, report, report.print)
			}

			emptied := emptiedReport{trimReport: report, Message: "emptied " + topic}
			return o.Print(cmd, emptied, func(out io.Writer) error {
				_, err := fmt.Fprintln(out, emptied.Message)
				return err
			})
		})
	})
	return cmd
}

package main

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/cmd/cli"
)

func topicEmpty(c *cli.Cluster, o *cli.Output) *cobra.Command {
	var dryRun bool

	cmd := &cobra.Command{
		Use:   "empty TOPIC…",
		Short: "Delete all records of topics, and keep their settings and the groups' offsets",
		Args:  cli.NamesOf("topic", "flights"),
	}
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "delete nothing: show what would be deleted")

	cmd.RunE = c.Run(func(cmd *cobra.Command, adm *kadm.Client, args []string) error {
		return each("topic", args, func(topic string) error {
			report, err := planTrim(cmd.Context(), adm, topic, "end", nil)
			if err != nil {
				return err
			}

			report.DryRun = dryRun
			if err := report.carryOut(cmd.Context(), adm); err != nil {
				return err
			}

			if dryRun {
				return o.Print(cmd, report, report.print)
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "emptied %s\n", topic)
			return err
		})
	})
	return cmd
}

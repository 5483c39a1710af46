package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/cli"
	"thermocline/metadata/settings"
)

// mayBeDeleted is what a request without a response leaves: brokers delete its topics one by one.
const mayBeDeleted = "some of the topics may be deleted already, and `thermocline topic list` shows which are left"

// deleting is one run of `topic delete`.
type deleting struct {
	withTable, isRegex, dryRun, yes bool
	output                          *cli.Output
}

func topicDelete(c *cli.Cluster, o *cli.Output) *cobra.Command {
	d := deleting{output: o}
	cmd := &cobra.Command{
		Use:   "delete TOPIC…",
		Short: "Delete topics and their data, by name or by pattern",
		Long: `Delete topics and their data. In a name, * stands for any characters, ? for one, and
[a-c] for one of those: put it in quotes, or the shell takes it for files.

With a pattern it lists the topics first, and asks. A script must give --yes.
A pattern that matches no topic is an error, and then nothing is deleted.`,
		Example: `  thermocline topic delete flights
  thermocline topic delete 'test-*' --dry-run
  thermocline topic delete --regex 'test-[0-9]+' --yes`,
		Args: cli.NamesOf("topic", "flights"),
		RunE: withClient(c, d.run),
	}

	cmd.Flags().BoolVar(&d.withTable, "with-table", false, "also delete a table that keeps rows beyond its topic's retention")
	cmd.Flags().BoolVar(&d.isRegex, "regex", false, "the arguments are regular expressions for whole names")
	cmd.Flags().BoolVar(&d.dryRun, "dry-run", false, "only list the topics that would be deleted")
	cmd.Flags().BoolVarP(&d.yes, "yes", "y", false, "do not ask before deleting by a pattern, or a table's rows")
	return cmd
}

func (d *deleting) run(cmd *cobra.Command, cl *kgo.Client, names []string) error {
	ctx, adm := cmd.Context(), kadm.NewClient(cl)

	showFirst := d.dryRun || d.isRegex || slices.ContainsFunc(names, isPattern)
	var topics kadm.TopicDetails
	if showFirst {
		var err error
		if topics, err = d.match(ctx, adm, names); err != nil {
			return fmt.Errorf("nothing was deleted: %w", err)
		}
		names = topics.Names()
	}

	if err := d.checkTables(ctx, adm, names, cmd.ErrOrStderr()); err != nil {
		return err
	}

	losesRows, err := d.warnOfTables(cmd, cl, names)
	switch {
	case err != nil:
	case showFirst:
		err = d.showAndAsk(cmd, listTopics(ctx, cl, topics))
	case losesRows:
		err = confirm(cmd, d.yes)
	}
	if err != nil || d.dryRun {
		return err
	}

	// A question may have been open for hours.
	if showFirst && !d.yes {
		if err := d.checkUnchanged(ctx, cl, topics); err != nil {
			return err
		}
	}

	responses, err := adm.DeleteTopics(ctx, names...)
	if cutShort(ctx, err) {
		return cli.Interrupted{Cause: errors.New("interrupted: " + mayBeDeleted)}
	}
	if err != nil {
		return fmt.Errorf("%s: %w", mayBeDeleted, err)
	}
	return each("topic", names, func(name string) error {
		if r := responses[name]; r.Err != nil {
			return cli.Refused(r.Err, r.ErrMessage)
		}
		_, err := fmt.Fprintf(cmd.OutOrStdout(), "deleted %s\n", name)
		return err
	})
}

func (d *deleting) checkTables(ctx context.Context, adm *kadm.Client, names []string, warnings io.Writer) error {
	if d.withTable {
		return nil
	}
	return checkNoTableIsLost(ctx, adm, names, warnings)
}

// warnOfTables says how many rows --with-table deletes, and tells whether any may go.
func (d *deleting) warnOfTables(cmd *cobra.Command, cl *kgo.Client, names []string) (losesRows bool, _ error) {
	if !d.withTable {
		return false, nil
	}

	for _, topic := range names {
		config, err := configBeforeDeletion(cmd.Context(), kadm.NewClient(cl), topic, cmd.ErrOrStderr())
		if err != nil {
			return false, fmt.Errorf("nothing was deleted: topic %s: %w", cli.Shown(topic), err)
		}

		if settings.TableOf(config).Outlives() && warnOfDeletion(cmd, cl, topic, settings.TableDeletion{Topic: true}) {
			losesRows = true
		}
	}
	return losesRows, nil
}

// checkUnchanged fails if a name now stands for another topic than the one that was listed, or if that has got a table to lose.
func (d *deleting) checkUnchanged(ctx context.Context, cl *kgo.Client, listed kadm.TopicDetails) error {
	// kadm would answer from the client's cache.
	now, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, cl)
	if err != nil {
		return fmt.Errorf("nothing was deleted: listing the topics again: %w", err)
	}

	for _, topic := range now.Topics {
		name := orEmpty(topic.Topic)
		if was, isListed := listed[name]; isListed && was.ID != topic.TopicID {
			return fmt.Errorf("nothing was deleted: %s was deleted and created again since it was listed: run the command again", cli.Shown(name))
		}
	}
	return d.checkTables(ctx, kadm.NewClient(cl), listed.Names(), io.Discard) // The warnings were shown before the question.
}

// match fails if a pattern matches nothing, since it is probably mistyped.
func (d *deleting) match(ctx context.Context, adm *kadm.Client, patterns []string) (kadm.TopicDetails, error) {
	topics, unmatched, err := matchTopics(ctx, adm, patterns, d.isRegex)
	if err == nil && len(unmatched) > 0 {
		err = errors.New(noTopicMatches(unmatched[0], d.isRegex))
	}
	return topics, err
}

func (d *deleting) showAndAsk(cmd *cobra.Command, list []listedTopic) error {
	count := counted(len(list), "topic")
	if d.dryRun {
		err := d.output.Print(cmd, list, func(out io.Writer) error { return printTopics(out, list) })
		cmd.PrintErrf("would delete %s; nothing was changed\n", count)
		return err
	}

	// It goes where the question does, so that it is seen when the output is redirected.
	if err := printTopics(cmd.ErrOrStderr(), list); err != nil {
		return err
	}
	cmd.PrintErrf("This deletes %s, with all records.\n", count)
	return requireConsent(cmd, d.yes)
}

package command

import (
	"context"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/cmd/cli"
	"thermocline/cmd/console"
	"thermocline/cmd/internal/jsontable"
	"thermocline/cmd/registry/client"
	"thermocline/metadata/schema"
	"thermocline/metadata/settings"
)

type inferOptions struct {
	*options
	subject, mode string
	apply         bool
	http          []string
}

func (o *options) infer() *cobra.Command {
	in := &inferOptions{options: o}
	cmd := &cobra.Command{
		Use:   "infer TOPIC",
		Short: "Print a JSON Schema for a topic of plain JSON; with --apply, give its table typed columns",
		Long: `Sample old and new records of a topic, and print a JSON Schema that they fit. Standard error says how
many fit, and which fields have several types. If the topic's table has a JSON Schema already, that is
widened: it keeps every field, and also learns from the rows that it has not fitted.

Without --apply nothing is changed.`,
		Example: `  thermocline schema infer flights
  thermocline schema infer flights --apply
  thermocline schema infer shop.public.orders --apply --mode debezium`,
		Args: cli.NameOf("topic", "flights"),
		RunE: in.run,
	}

	f := cmd.Flags()
	f.BoolVar(&in.apply, "apply", false, "register the schema, and have the topic's table decode by it; this switches the table on")
	f.StringVar(&in.subject, "subject", "", "the subject of the schema (default: the one that the table names, or TOPIC-value)")
	f.StringVar(&in.mode, "mode", "", "the table's mode: append, upsert or debezium (default: as the topic has it)")
	f.StringSliceVar(&in.http, "http", nil, "http.listener of any broker, for the table's rows (default: that of the bootstrap servers)")

	cli.CompleteValues(cmd, map[string][]string{"mode": {settings.ModeAppend, settings.ModeUpsert, settings.ModeDebezium}})
	o.cluster.CompleteNames(cmd)
	return cmd
}

func (o *inferOptions) run(cmd *cobra.Command, args []string) error {
	ctx := cmd.Context()
	if err := o.output.Check(); err != nil {
		return err
	}

	kafka, err := o.cluster.Client(ctx)
	if err != nil {
		return err
	}
	defer kafka.Close()

	o.findListeners(ctx, kafka)
	registry, err := o.registry.Open(&o.cluster)
	if err != nil {
		return err
	}
	defer registry.Close()

	plan, err := jsontable.Infer(ctx, jsontable.Options{
		Kafka: kafka, Registry: remoteRegistry{registry},
		Topic: args[0], Subject: o.subject, Mode: o.mode,
		Unfit: func(ctx context.Context, id kadm.TopicID) (jsontable.Rows, error) {
			rows, err := console.UnfitRows(ctx, o.http, &o.cluster.Security, args[0], id)
			return jsontable.Rows{Values: rows.Values, OlderColumns: rows.OlderColumns, HasText: rows.HasText}, err
		},
	})
	if err != nil {
		return err
	}

	printFindings(cmd.ErrOrStderr(), &plan.Report)
	if o.apply {
		if err := plan.Apply(ctx); err != nil {
			return err
		}
	}

	o.printOutcome(cmd.ErrOrStderr(), &plan.Report)
	return o.say(cmd, &plan.Report, "%s", plan.Report.Schema)
}

// remoteRegistry is a jsontable.Registry.
type remoteRegistry struct{ *client.Client }

func (r remoteRegistry) Latest(ctx context.Context, subject string) (*jsontable.Version, error) {
	v, err := r.Get(ctx, client.Path(subject, "/versions/latest"))
	if schema.CodeOf(err).Status() == http.StatusNotFound {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return &jsontable.Version{Schema: v.Schema, Number: v.Version, ID: v.ID}, nil
}

func (r remoteRegistry) Resolve(ctx context.Context, ref schema.Reference) (schema.Schema, error) {
	v, err := r.Get(ctx, client.Path(ref.Subject, fmt.Sprintf("/versions/%d?deleted=true", ref.Version)))
	return v.Schema, err
}

func (r remoteRegistry) Check(ctx context.Context, subject string, s schema.Schema) ([]string, error) {
	var verdict struct {
		Messages []string `json:"messages"`
	}
	err := r.Do(ctx, http.MethodPost, "/compatibility"+client.Path(subject, "/versions?verbose=true"), s, &verdict)
	return verdict.Messages, err
}

func (r remoteRegistry) Register(ctx context.Context, subject string, s schema.Schema) (jsontable.Version, error) {
	v, err := register(ctx, r.Client, subject, s, false)
	return jsontable.Version{Schema: s, Number: v.Version, ID: v.ID}, err
}

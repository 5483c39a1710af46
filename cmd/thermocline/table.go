package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/cli"
	"thermocline/cmd/console"
	"thermocline/cmd/console/survey"
	"thermocline/cmd/internal/tableloss"
	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata/settings"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

// tableCommand works on topics' tables.
func tableCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "table", Short: "List and describe topics' Iceberg tables, or copy one out of the object store"}
	cmd.AddCommand(console.TableListCommand(), console.TableDescribeCommand(), tableExport())
	return cmd
}

// topicConfig returns a topic's settings by name.
func topicConfig(ctx context.Context, adm *kadm.Client, topic string) (map[string]string, error) {
	var described kadm.ResourceConfig
	all, err := adm.DescribeTopicConfigs(ctx, topic)
	if err == nil {
		described, err = all.On(topic, func(r *kadm.ResourceConfig) error { return r.Err })
	}

	config := map[string]string{}
	for _, c := range described.Configs {
		config[c.Key] = c.MaybeValue()
	}
	return config, err
}

// configBeforeDeletion returns nil, with a warning, to a user who may delete without the right to read settings.
func configBeforeDeletion(ctx context.Context, adm *kadm.Client, topic string, warnings io.Writer) (map[string]string, error) {
	config, err := topicConfig(ctx, adm, topic)
	switch {
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		const warning = "warning: you may not read the settings of %s, so it was not checked whether they allow this, or whether a table loses rows that exist nowhere else\n"
		_, err = fmt.Fprintf(warnings, warning, cli.Shown(topic))
		return nil, err
	case errors.Is(err, kerr.UnknownTopicOrPartition), errors.Is(err, kerr.InvalidTopicException):
		return nil, nil // The deletion says so itself.
	case err != nil:
		return nil, fmt.Errorf("reading its settings: %w", cli.Refused(err, ""))
	}
	return config, nil
}

// checkNoTableIsLost says what would go with the first topic whose table outlives its records.
func checkNoTableIsLost(ctx context.Context, adm *kadm.Client, topics []string, warnings io.Writer) error {
	for _, topic := range topics {
		config, err := configBeforeDeletion(ctx, adm, topic, warnings)
		if err != nil {
			return fmt.Errorf("nothing was deleted: topic %s: %w", cli.Shown(topic), err)
		}
		if !settings.TableOf(config).Outlives() {
			continue
		}

		return fmt.Errorf("nothing was deleted: the table of %[1]s would go too, and it keeps rows that the topic no longer has. "+
			"`thermocline table describe %[1]s` says how many, and `thermocline table export %[1]s` copies them. To go on, add --with-table", cli.Shown(topic))
	}
	return nil
}

// warnOfDeletion says how many rows a deletion takes from a table that outlives its topic. It tells whether any may go.
func warnOfDeletion(cmd *cobra.Command, cl *kgo.Client, topic string, deletion settings.TableDeletion) bool {
	warning := tableloss.Warning(tableloss.CountDeletion(cmd.Context(), cl, topic, deletion))
	if warning != "" {
		cmd.PrintErrf("warning: topic %s: %s\n", cli.Shown(topic), warning)
	}
	return warning != ""
}

func tableExport() *cobra.Command {
	var from bucket
	var dir string
	cmd := &cobra.Command{
		Use:   "export TOPIC",
		Short: "Copy a topic's Iceberg table into a directory that DuckDB reads",
		Long: `Copy the current snapshot of a topic's Iceberg table into a new directory, as
plain files. No broker has to run. This is how to query the table of a file://
store without brokers, since no engine can read that store's own files.

The copy does not follow the topic: records that are deleted later stay in it.

If several topics have had the name, it takes the table with the latest snapshot.
TOPIC/ID chooses one, with the ID that ends the table's location.

--store is a broker's store.url; credentials come from the environment, as a broker's do.`,
		Example: `  thermocline table export flights --store file:///srv/thermocline --output flights
  duckdb -c "from iceberg_scan('flights', allow_moved_paths = true)"`,
		Args: cli.NameOf("topic", "flights"),
		RunE: func(cmd *cobra.Command, args []string) error {
			from.url = cmp.Or(from.url, os.Getenv("THERMOCLINE_STORE_URL"))
			if from.url == "" {
				return errors.New("name the bucket with --store: a broker's store.url")
			}
			if dir == "" {
				return errors.New("name a new directory for the table with --output")
			}

			v, err := exportTable(cmd.Context(), from, args[0], dir, cmd.ErrOrStderr())
			if err != nil {
				return err
			}

			_, err = fmt.Fprint(cmd.OutOrStdout(), exportSummary(v, dir, time.Now()))
			return err
		},
	}

	from.addFlags(cmd)
	cmd.Flags().StringVarP(&dir, "output", "o", "", "directory to create")
	return cmd
}

// exportSummary says what has been copied, and how to query it. The snapshot's age tells
// whether the topic's latest records can be in the copy.
func exportSummary(v *tables.Version, dir string, now time.Time) string {
	_, rows, _ := v.Totals()
	written := time.UnixMilli(v.Current().AtMilli).UTC()
	age := max(now.Sub(written), 0) // The broker's clock may be ahead of this one.
	inSQL := strings.ReplaceAll(dir, "'", "''")

	return fmt.Sprintf("Copied %s, from the snapshot of %s (%s old).\nIn DuckDB: FROM iceberg_scan('%s', allow_moved_paths = true)\n",
		counted(rows, "row"), written.Format(time.RFC3339), survey.Span(age.Seconds()), inSQL)
}

// noTable explains both causes, since the store's tables do not tell whether a topic has the setting.
func noTable(store object.Store, topic string) error {
	return fmt.Errorf("%s has no snapshot of a table of the topic %q. "+
		"If the topic has the setting %s, a running broker writes the first one about a minute after the first record: try again then. "+
		"If not, it has no table. `thermocline replay` reads any topic", store, topic, tables.Setting)
}

// exportTable creates dir, and removes it again if the copy fails.
func exportTable(ctx context.Context, from bucket, topic, dir string, said io.Writer) (*tables.Version, error) {
	store, err := from.open(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { _ = object.Close(store) }() // It has only been read.

	if from.cluster == "" {
		from.cluster, _, err = marker.Cluster(ctx, store)
		if err != nil {
			return nil, fmt.Errorf("expected a cluster's objects in %s; check --store: %w", store, err)
		}
	}

	if err := os.Mkdir(dir, 0o777); err != nil {
		return nil, fmt.Errorf("--output must name a directory that can be created: %w", err)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}

	all := tables.Bucket{Store: store, Cluster: from.cluster}
	v, err := all.Export(ctx, topic, root)
	if errors.Is(err, tables.ErrNoTable) {
		err = noTable(store, topic)
	} else if err == nil {
		err = warnOfNamesakes(ctx, all, topic, v, said)
	}
	if err = errors.Join(err, root.Close()); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return v, nil
}

// warnOfNamesakes names the tables that an export has passed over.
func warnOfNamesakes(ctx context.Context, all tables.Bucket, topic string, exported *tables.Version, said io.Writer) error {
	prefixes, err := all.Namesakes(ctx, topic)

	for _, prefix := range prefixes {
		if id := path.Base(prefix); id != path.Base(exported.Location) {
			_, _ = fmt.Fprintf(said, "warning: another topic has had this name. Its table has an older snapshot: export it as %s/%s\n", topic, id)
		}
	}
	return err
}

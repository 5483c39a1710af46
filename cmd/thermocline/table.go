package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"thermocline/cmd/cli"
	"thermocline/ingest/upkeep/tables"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

// tableCommand works on topics' tables without a cluster.
func tableCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "table", Short: "Copy a topic's Iceberg table out of the object store, without any broker"}
	cmd.AddCommand(tableExport())
	return cmd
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

			v, err := exportTable(cmd.Context(), from, args[0], dir)
			if err != nil {
				return err
			}

			_, rows, _ := v.Totals()
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "Copied %d rows. In DuckDB: FROM iceberg_scan('%s', allow_moved_paths = true)\n", rows, dir)
			return err
		},
	}

	from.addFlags(cmd)
	cmd.Flags().StringVarP(&dir, "output", "o", "", "directory to create")
	return cmd
}

// exportTable creates dir, and removes it again if the copy fails.
func exportTable(ctx context.Context, from bucket, topic, dir string) (*tables.Version, error) {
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

	v, err := tables.Bucket{Store: store, Cluster: from.cluster}.Export(ctx, topic, root)
	if errors.Is(err, tables.ErrNoTable) {
		err = fmt.Errorf("%s has no table of the topic %q: a topic has one with the setting %s, and `thermocline replay` reads any topic", store, topic, tables.Setting)
	}
	if err = errors.Join(err, root.Close()); err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return v, nil
}

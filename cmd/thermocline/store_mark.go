package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"thermocline/cmd/config"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

func storeMark() *cobra.Command {
	var file, url string
	mark := format.Marker{Remade: true}

	cmd := &cobra.Command{
		Use:   "mark --config FILE --cluster ID --store-id ID",
		Short: "Let a cluster go on in a store that has lost all its objects",
		Long: `Write cluster.json into a store that has come back empty, so that the brokers upload
there again. Until then they keep new records in their logs. Their log, and
'thermocline status', print this command with its two ids.

Run it only if the store's objects are lost for good. If its disk is merely not
mounted, all that is uploaded now vanishes once it is. If you have a copy, promote
that instead.

A site that was replaced stays closed. A promoted site has lost the record of its
promotion too, so it cannot fence the old site any more, nor go back to it.`,
		Example: `  thermocline store mark --config /etc/thermocline/broker.yaml --cluster 4dsQYQ2mRXa --store-id N7ZC2KXW`,
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if file == "" && url == "" || mark.Cluster == "" || mark.ID == "" {
				return errors.New("expected --config or --store, and --cluster and --store-id as the brokers' log has them")
			}

			if file != "" {
				c, err := config.Load(file, os.LookupEnv, nil)
				if err != nil {
					return err
				}
				url = c.Store()
			}
			return markStore(cmd, url, mark)
		},
	}

	cmd.Flags().StringVar(&file, "config", "", "a broker's configuration file (YAML), whose store.url is meant")
	cmd.Flags().StringVar(&url, "store", "", "the store's URL, instead of --config")
	cmd.Flags().StringVar(&mark.Cluster, "cluster", "", "the cluster's id")
	cmd.Flags().StringVar(&mark.ID, "store-id", "", "the id that the cluster knows its store by")
	cmd.MarkFlagsMutuallyExclusive("config", "store")
	return cmd
}

func markStore(cmd *cobra.Command, url string, mark format.Marker) (err error) {
	store, err := openExisting(cmd.Context(), url)
	if err != nil {
		return err
	}
	defer closing(&err, func() error { return object.Close(store) })

	err = marker.Create(cmd.Context(), store, mark)
	if errors.Is(err, object.ErrExists) {
		found, _ := marker.Read(cmd.Context(), store) // One that cannot be read has no ids to show.
		return fmt.Errorf("%s has a %s already, of the cluster %q and the store %q, so nothing was changed. If those ids were mistyped, delete that object. "+
			"If the brokers refuse it otherwise, another cluster or a copier has written there", store, format.MarkerKey, found.Cluster, found.ID)
	}
	if err != nil {
		return fmt.Errorf("writing %s into %s: %w", format.MarkerKey, store, err)
	}

	cmd.PrintErrf("%s is marked as the store of cluster %s. If the ids are those of the brokers' log, they upload there within a minute, and `thermocline scrub --dry-run` names what is lost.\n", store, mark.Cluster)
	return nil
}

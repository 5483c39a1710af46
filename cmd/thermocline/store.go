package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"thermocline/cmd/cli"
	"thermocline/cmd/config"
	"thermocline/tiering/object"
	"thermocline/tiering/object/storeurl"
	"thermocline/tiering/object/trial"
)

// storeCommand works on an object store without a cluster.
func storeCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "store", Short: "Check an object store, or copy or move a cluster's"}
	cmd.AddCommand(storeCheck(), storeCopy(), storeMove(), storeMark())
	return cmd
}

// addStoreFlag adds --store to a command that has also always taken it as --from.
func addStoreFlag(cmd *cobra.Command, url *string, usage string) {
	cmd.Flags().StringVar(url, "store", "", usage)
	cmd.Flags().StringVar(url, "from", "", "the same as --store")
	cmd.MarkFlagsMutuallyExclusive("store", "from")
}

// storeFlagName is the spelling that the user has chosen.
func storeFlagName(cmd *cobra.Command) string {
	if cmd.Flags().Changed("from") {
		return "--from"
	}
	return "--store"
}

func storeCheck() *cobra.Command {
	var o cli.Output
	var within, each time.Duration
	var file, url string
	cmd := &cobra.Command{
		Use:   "check [URL]",
		Short: "Try everything that Thermocline needs of an object store, and measure it",
		Long: `Try everything that Thermocline needs of an object store: ranged GETs, LIST in
pages, DELETE of many objects, multipart uploads, checksums, create-only PUTs,
reads that no cache answers, 200 requests at once; and measure how long requests
take and how many megabytes a second go up and down. What is missing is named, with
what it means for you, and so are the bucket's versioning, object lock, lifecycle
rules and quota.

URL is what a broker's store.url will be; credentials come from the environment,
as a broker's do. With --config it checks the store of that broker, with its keys.
The check writes up to 300 MB below a prefix of its own and
deletes them: it can be run beside a cluster that uses the store, and then takes
speed from it.

The exit code is 0 if Thermocline can use the store. Notices of the bucket's configuration
do not change it: 'thermocline doctor' fails on those that endanger records.`,
		Example: `  thermocline store check 's3://events/prod?region=eu-west-1'
  thermocline store check minio://minio.example:9000/thermocline
  thermocline store check 's3://events?endpoint=https://s3.example:8333' -o json`,
		Args: func(cmd *cobra.Command, args []string) error {
			if url != "" {
				args = append(args, url)
			}
			if file == "" {
				return cli.NameOf("store URL", "minio://host:port/bucket")(cmd, args)
			}
			if len(args) > 0 {
				return errors.New("--config names the store: leave out either it or the URL")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.Check(); err != nil {
				return err
			}
			if within <= 0 || each <= 0 {
				return errors.New("--within and --each are more than 0, for example 2m and 4s")
			}
			if file != "" {
				c, err := config.Load(file, os.LookupEnv, nil)
				if err != nil {
					return err
				}
				url = c.Store()
			}
			if len(args) > 0 {
				url = args[0]
			}

			r, err := tryStore(cmd.Context(), url, within, trial.Options{Each: each})
			if err != nil {
				return err
			}
			if err := o.Print(cmd, r, func(out io.Writer) error { return storeTable(out, r) }); err != nil {
				return err
			}
			return storeVerdict(cmd.Context(), r, within)
		},
	}
	o.AddFlag(cmd)
	cmd.Flags().StringVar(&file, "config", "", "a broker's configuration file (YAML), instead of URL")
	cmd.Flags().StringVar(&url, "store", "", "the same as URL")
	cmd.Flags().DurationVar(&within, "within", 2*time.Minute, "stop after this time, whatever is left to try; cleaning up may take longer")
	cmd.Flags().DurationVar(&each, "each", 4*time.Second, "how long one measurement takes at most")
	return cmd
}

// tryStore tries a store below a prefix, or in a directory, of its own, so that
// nothing of others is touched and nothing stays.
func tryStore(ctx context.Context, url string, within time.Duration, o trial.Options) (r *trial.Report, err error) {
	target, err := storeurl.Parse(url)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	own := object.SelfCheckPrefix + rand.Text()
	if target.File != "" {
		if _, err := os.Stat(target.File); err != nil {
			return nil, fmt.Errorf("%w (a broker would make the directory: make it first, to have it checked)", err)
		}
		defer func() {
			err = errors.Join(err, os.RemoveAll(filepath.Join(target.File, own)))
			_ = os.Remove(filepath.Join(target.File, object.SelfCheckPrefix)) // unless another check runs
		}()
	}
	below := target.Below(own)
	r, err = trial.Run(ctx, func(o object.Options) (object.Store, error) { return below.Open(ctx, o) }, o)
	if err == nil {
		r.Store = storeurl.Redact(url)
	}
	return r, err
}

func storeTable(out io.Writer, r *trial.Report) error {
	cli.Field(out, "store", r.Store)
	fmt.Fprintln(out)
	for _, n := range r.Results {
		cli.Field(out, string(n.State), n.Need)
		for _, w := range n.Wrong {
			cli.Field(out, "", "  "+w)
		}
		if n.Means != "" {
			cli.Field(out, "", "  "+n.Means)
		}
	}
	for _, n := range r.Notices {
		severity := string(n.Severity)
		if n.Severity != object.Note {
			severity = strings.ToUpper(severity)
		}
		if cli.Field(out, severity, n.Found); n.Remedy != "" {
			cli.Field(out, "", "  "+n.Remedy)
		}
	}
	if len(r.Latency) > 0 {
		fmt.Fprintln(out)
		t := cli.Table(out, "MILLISECONDS", "REQUESTS", "FAILED", "P50", "P90", "P99", "LONGEST")
		for _, l := range r.Latency {
			fmt.Fprintf(t, "%s\t%d\t%d\t%.1f\t%.1f\t%.1f\t%.1f\n", l.What, l.Requests, l.Failed, l.P50, l.P90, l.P99, l.Max)
		}
		if err := t.Flush(); err != nil {
			return err
		}
	}
	if r.Up > 0 {
		fmt.Fprintln(out)
		cli.Field(out, "up", fmt.Sprintf("%.0f MB/s: what this machine can upload, so the most that a broker here takes in for long", r.Up))
		cli.Field(out, "down", fmt.Sprintf("%.0f MB/s: the most at which old records are read through a broker here", r.Down))
	}
	fmt.Fprintln(out)
	return nil
}

// storeVerdict is what the check ends with.
func storeVerdict(ctx context.Context, r *trial.Report, within time.Duration) error {
	missing, untried := 0, 0
	for _, n := range r.Results {
		switch n.State {
		case trial.Missing:
			missing++
		case trial.Untried:
			untried++
		}
	}
	var left error
	if len(r.Left) > 0 {
		left = fmt.Errorf("not all that was written could be deleted: look below %s (%s)", object.SelfCheckPrefix, r.Left[0])
	}
	switch {
	case missing > 0:
		return errors.Join(fmt.Errorf("Thermocline cannot use this store as it is: %d of %d needs %s missing", missing, len(r.Results), cli.Plural(missing, "is", "are")), left)
	case ctx.Err() != nil:
		return errors.Join(cli.Interrupted{Cause: errors.New("the check was interrupted")}, left)
	case untried > 0:
		return errors.Join(fmt.Errorf("the check timed out (--within %v) with %d of %d needs left to try", within, untried, len(r.Results)), left)
	}
	return left
}

package main

import (
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/cli"
	"thermocline/localstack/bench"
	"thermocline/localstack/kafka"
	"thermocline/localstack/s3/discard"
)

func benchCommand() *cobra.Command {
	var o bench.Options
	var settings []string
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure throughput and latency, of local brokers or of a running cluster",
		Long: `Start three broker processes on this machine, load them, and print a table with
the machine's own limits beside: syncs, loopback, and three minimal processes that
only copy, sync and acknowledge, and what each row must reach and aims at. With --peer kafka the same loads run against
three Apache Kafka brokers too (needs Java 17 and Maven). Kafka first repeats each
load until Java's compilers take under 3 % of its processor time, which takes minutes.

The first rows (--only events) are a realistic load: 100 producers of compressed JSON
and three groups, with TLS and SCRAM. Two probes, a sleeping thread and a small synced
write, tell which share of the late acknowledgements fell into stalls of the machine.

With --bootstrap-server the loads that need only a client run against that cluster
instead, Thermocline's or Kafka's. They write at full speed, into new topics that are
deleted at the end: some gigabytes, which its other clients will feel. Only the
sleeping thread runs beside them, on this machine.

Without it everything stays on loopback. Machines are noisy: compare columns of one run.`,
		Args: cobra.NoArgs,
	}
	cache, _ := os.UserCacheDir()
	f := cmd.Flags()
	f.StringVar(&o.Dir, "dir", os.TempDir(), "where the brokers keep their data: on the disk to be measured")
	f.StringVar(&o.BucketDir, "bucket", "", "where the bucket lies (default: in memory)")
	f.StringVar(&o.Peer, "peer", "", "kafka: measure Apache Kafka "+kafka.Version+" beside")
	f.StringVar(&o.KafkaLibs, "kafka-libs", filepath.Join(cache, "thermocline"), "where Apache Kafka's jars are kept")
	f.DurationVar(&o.WarmUp, "warm-up", 0, "how long Kafka may repeat each kind of load to get warm (default 8m, with --quick 10s)")
	f.StringVar(&o.Binary, "binary", "", "measure this thermocline executable, such as an older release (default: the running one)")
	f.DurationVar(&o.Duration, "duration", 0, "of each load (default 20s, with --quick 5s)")
	f.BoolVar(&o.Quick, "quick", false, "a few minutes: short loads, and less of what takes long")
	f.StringArrayVar(&o.Only, "only", nil, "only rows whose name contains this; may be repeated")
	f.StringArrayVar(&settings, "set", nil, "broker setting key=value; may be repeated")
	var remote cli.Cluster // without a default: nobody is to load a cluster by accident
	f.StringVarP(&remote.Bootstrap, "bootstrap-server", "b", "", "measure this running cluster instead, host:port,…")
	remote.Security.AddFlags(f, "")
	for _, local := range []string{"dir", "bucket", "peer", "set", "binary", "warm-up"} {
		cmd.MarkFlagsMutuallyExclusive("bootstrap-server", local)
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		signal.Ignore(syscall.SIGPIPE) // topics and directories are deleted after "| head" too
		if remote.Bootstrap != "" {
			return benchRemote(cmd, &remote, o)
		}
		set, err := parseConfigs("--set", settings)
		if err != nil {
			return err
		}
		o.Settings = map[string]string{}
		for k, v := range set {
			o.Settings[k] = *v
		}
		if o.Binary == "" {
			o.Binary, err = os.Executable()
		} else {
			o.Binary, err = exec.LookPath(o.Binary)
		}
		if err != nil {
			return fmt.Errorf("finding the brokers' binary: %w", err)
		}
		o.Out = cmd.OutOrStdout()
		return bench.Run(cmd.Context(), o)
	}
	return cmd
}

// benchRemote measures a cluster that runs already.
func benchRemote(cmd *cobra.Command, remote *cli.Cluster, o bench.Options) error {
	cl, err := remote.Client(cmd.Context())
	if err != nil {
		return err
	}
	o.Bootstrap, _ = cl.OptValue(kgo.SeedBrokers).([]string)
	cl.Close()
	if o.Client, err = remote.Security.KafkaOptions(); err != nil {
		return err
	}
	o.Out = cmd.OutOrStdout()
	return bench.Run(cmd.Context(), o)
}

// bareNodeCommand is one process of the bench's floor.
func bareNodeCommand() *cobra.Command {
	var listen, dir string
	var followers []string
	cmd := &cobra.Command{
		Use:    "bare-node",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return bench.FloorNode(cmd.Context(), listen, dir, followers)
		},
	}
	cmd.Flags().StringVar(&listen, "listen", "", "address")
	cmd.Flags().StringVar(&dir, "dir", ".", "directory of its file")
	cmd.Flags().StringArrayVar(&followers, "follower", nil, "address of a follower; makes this node the leader")
	return cmd
}

// bareStoreCommand is the bench's cheap store.
func bareStoreCommand() *cobra.Command {
	var listen string
	cmd := &cobra.Command{
		Use:    "bare-store",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE:   func(cmd *cobra.Command, _ []string) error { return discard.Serve(cmd.Context(), listen) },
	}
	cmd.Flags().StringVar(&listen, "listen", "127.0.0.1:9645", "address")
	return cmd
}

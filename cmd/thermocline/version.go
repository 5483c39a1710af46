package main

import (
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"thermocline/cmd/broker"
	"thermocline/cmd/cli"
	"thermocline/ingest/partition"
	"thermocline/wal"
	"thermocline/wal/transport"
)

// commit is set by make build and make packages.
var commit string

// build describes this binary. Of each format it tells the newest that it reads.
type build struct {
	Version      string `json:"version"`
	Commit       string `json:"commit"`
	LogFormat    int    `json:"log_format"`
	StateFormat  int    `json:"state_format"`
	FeatureLevel int    `json:"feature_level"`
	PeerProtocol int    `json:"peer_protocol"`
	Go           string `json:"go"`
}

func thisBuild() build {
	return build{
		Version:      broker.Version,
		Commit:       builtFrom(),
		LogFormat:    wal.FormatVersion,
		StateFormat:  partition.ImageVersion,
		FeatureLevel: partition.Version,
		PeerProtocol: transport.Version,
		Go:           runtime.Version() + " " + runtime.GOOS + "/" + runtime.GOARCH,
	}
}

// builtFrom is the commit as the Makefile has passed it, or as go build has noted it.
func builtFrom() string {
	if commit != "" {
		return commit
	}

	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				return s.Value
			}
		}
	}
	return "unknown"
}

// String begins with the line that scripts read the version from.
func (b build) String() string {
	var out strings.Builder
	out.WriteString("thermocline version " + b.Version + "\n")
	cli.Field(&out, "commit", b.Commit)
	cli.Field(&out, "formats", fmt.Sprintf("log format %d, state %d, feature level %d, peer protocol %d",
		b.LogFormat, b.StateFormat, b.FeatureLevel, b.PeerProtocol))
	cli.Field(&out, "built with", b.Go)
	return out.String()
}

func versionCommand() *cobra.Command {
	var o cli.Output

	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print this binary's version, its commit and the formats that it knows",
		Long: `Print this binary's version, the commit that it was built from, and the newest
formats that it reads: of the write-ahead log, of shards' snapshots (state), of
their commands (feature level) and between brokers. It reads all older ones too.

thermocline status shows the versions of running brokers. CHANGELOG.md says what
to know before an upgrade.`,
		Example: "  thermocline version -o json",
		Args:    cobra.NoArgs,
		PreRunE: func(*cobra.Command, []string) error { return o.Check() },
		RunE: func(cmd *cobra.Command, _ []string) error {
			b := thisBuild()
			return o.Print(cmd, b, func(out io.Writer) error {
				_, err := io.WriteString(out, b.String())
				return err
			})
		},
	}

	o.AddFlag(cmd)
	return cmd
}

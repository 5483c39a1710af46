package accesscmd

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/cli"
)

// options are what every command here knows.
type options struct {
	cli.Cluster
	output cli.Output
}

// family gives a command the flags that all below it have.
func family(cmd *cobra.Command) *options {
	o := &options{}
	o.Cluster.AddFlag(cmd)
	o.output.AddFlag(cmd)
	cmd.PersistentPreRunE = func(*cobra.Command, []string) error { return o.output.Check() }
	return o
}

// ask sends one request to the cluster.
func ask[T kmsg.Response](ctx context.Context, o *options, req kmsg.Request) (resp T, err error) {
	cl, err := o.Client(ctx)
	if err != nil {
		return resp, err
	}
	defer cl.Close()
	answer, err := cl.Request(ctx, req)
	resp, _ = answer.(T)
	return resp, err
}

// refused is an answer's error; nil if it has none.
func refused(code int16, message *string) error {
	if code == 0 {
		return nil
	}
	return cli.Refused(kerr.ErrorForCode(code), *cmp.Or(message, new("")))
}

package console

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"thermocline/cmd/cli"
	"thermocline/cmd/console/survey"
	"thermocline/wal/sleep"
)

// askEvery is the pause between the requests of --wait.
const askEvery = time.Second

// OKToStopCommand is `thermocline broker ok-to-stop`.
func OKToStopCommand() *cobra.Command {
	var o cli.Output
	var broker client
	var wait bool
	cmd := &cobra.Command{
		Use:   "ok-to-stop ID",
		Short: "Say whether a broker can be stopped now without stopping any partition",
		Long: `Say whether a broker can be stopped now. It can if every other broker is ready, each of
its shards has a majority in sync without it, and the object store responds.

The exit code is 0 if it can. A topic whose min.insync.replicas is as high as
shard.replicas refuses acks=all while any of its brokers is stopped.`,
		Example: `  thermocline broker ok-to-stop 2
  thermocline broker ok-to-stop 2 --wait && systemctl restart thermocline`,
		Args:    cli.NameOf("node.id", "2"),
		PreRunE: func(*cobra.Command, []string) error { return o.Check() },
	}
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until it can, and say what for")
	o.AddFlag(cmd)
	broker.addFlags(cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		id := cli.Shown(args[0])
		verdict, err := broker.mayStop(cmd.Context(), args[0], wait, cmd.ErrOrStderr())
		if err != nil {
			return err
		}

		err = o.Print(cmd, &verdict, func(out io.Writer) (err error) {
			if verdict.OK {
				_, err = fmt.Fprintf(out, "Broker %s can be stopped.\n", id)
			}
			return err
		})
		if err != nil || verdict.OK {
			return err
		}
		return fmt.Errorf("do not stop broker %s now: %s", id, strings.Join(verdict.Reasons, "; "))
	}
	return cmd
}

// mayStop asks once, or with wait until the verdict is yes. It tells progress of each new set of reasons.
func (c *client) mayStop(ctx context.Context, id string, wait bool, progress io.Writer) (survey.StopVerdict, error) {
	for told := ""; ; {
		var verdict survey.StopVerdict
		err := c.call(ctx, http.MethodGet, "/brokers/"+url.PathEscape(id)+"/ok-to-stop", nil, &verdict)
		if err != nil || verdict.OK || !wait {
			return verdict, err
		}

		if reasons := strings.Join(verdict.Reasons, "; "); reasons != told {
			told = reasons
			_, _ = fmt.Fprintf(progress, "Waiting: %s.\n", reasons) // The verdict does not depend on it.
		}
		if !sleep.For(ctx, askEvery) {
			return verdict, ctx.Err()
		}
	}
}

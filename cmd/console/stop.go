package console

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"thermocline/cmd/cli"
	"thermocline/cmd/console/survey"
	"thermocline/wal/sleep"
)

// askEvery is the pause between the requests of --wait.
const askEvery = time.Second

// verdictWithin allows for a credential_process, which the broker runs before it says yes.
const verdictWithin = 2 * time.Minute

// OKToStopCommand is `thermocline broker ok-to-stop`.
func OKToStopCommand() *cobra.Command {
	var o cli.Output
	broker := client{slowGet: verdictWithin}
	var wait bool
	var file string
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "ok-to-stop [ID]",
		Short: "Say whether a broker can be stopped now without stopping any partition",
		Long: `Say whether a broker can be stopped now. It can only if every other broker that
the cluster counts on is ready, each of its shards has a majority in sync without it, and the
object store responds. It cannot while it refuses the certificates in its files, or could not
get its keys again. A reader always can, and nothing is checked for it.
docs/operating.md has the further conditions, and each no gives its reasons.

The exit code is 0 if it can. A topic whose min.insync.replicas is as high as shard.replicas refuses
acks=all while any of its brokers is stopped, except under ack.policy quorum.

On a broker's machine, --config gives the ID, the address and the certificate.`,
		Example: `  thermocline broker ok-to-stop 2
  thermocline broker ok-to-stop --config /etc/thermocline/broker.yaml --wait && systemctl restart thermocline`,
		Args: func(cmd *cobra.Command, args []string) error {
			if file != "" && len(args) == 0 {
				return nil
			}
			return cli.NameOf("node.id", "2")(cmd, args)
		},
		PreRunE: func(*cobra.Command, []string) error { return o.Check() },
	}
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until it can, and say what for")
	cmd.Flags().DurationVar(&timeout, "timeout", 0, "with --wait, ask no more after this time (default: never)")
	cmd.Flags().StringVar(&file, "config", "", "the configuration file (YAML) of the broker on this machine")
	o.AddFlag(cmd)
	broker.addFlags(cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if file != "" {
			own, done, err := broker.useConfig(cmd, file)
			if err != nil {
				return err
			}
			defer done()

			args = append(args, fmt.Sprint(own)) // an ID that was given stays the first
		}

		ctx := cmd.Context()
		if wait && timeout > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, timeout+answerWithin)
			defer cancel()
		}

		began := time.Now()
		patient := func() bool { return wait && (timeout <= 0 || time.Since(began) < timeout) }
		id := cli.Shown(args[0])
		verdict, err := broker.mayStop(ctx, args[0], patient, cmd.ErrOrStderr())
		if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return fmt.Errorf("do not stop broker %s now: the checks have not ended within --timeout; give it more time, or see `thermocline status`", id)
		}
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

// mayStop asks once, and while patient until the verdict is yes. It tells progress of each new set of reasons.
func (c *client) mayStop(ctx context.Context, id string, patient func() bool, progress io.Writer) (survey.StopVerdict, error) {
	for told := ""; ; {
		var verdict survey.StopVerdict
		err := c.call(ctx, http.MethodGet, "/brokers/"+url.PathEscape(id)+"/ok-to-stop", nil, &verdict)
		final := verdict.OK || verdict.Lasting || err != nil && !c.mayBeRestarting(err)
		if final || !patient() {
			return verdict, err
		}

		reasons := strings.Join(verdict.Reasons, "; ")
		if err != nil {
			reasons = err.Error()
		}
		if reasons != told {
			told = reasons
			_, _ = fmt.Fprintf(progress, "Waiting: %s.\n", reasons) // The verdict does not depend on it.
		}
		if !sleep.For(ctx, askEvery) {
			return verdict, ctx.Err()
		}
	}
}

// mayBeRestarting tells the errors of a broker that a rolling restart has just stopped or started.
// The broker of this machine is not waited for: it may need the very restart that is held back.
func (c *client) mayBeRestarting(err error) bool {
	_, unavailable := errors.AsType[unavailableError](err)
	return !c.local && (unavailable || errors.Is(err, syscall.ECONNREFUSED))
}

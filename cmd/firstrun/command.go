package firstrun

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"thermocline/cmd/certs"
	"thermocline/cmd/checkup"
	"thermocline/cmd/cli"
	"thermocline/tiering/object/remote"
)

// Command returns `thermocline init`.
func Command() *cobra.Command {
	var p plan
	var force bool
	cmd := &cobra.Command{
		Use:   "init [DIRECTORY]",
		Short: "Set up a new cluster: write each broker's files, and say what is unsafe",
		Long: `Write what the brokers of a new cluster need into a directory (default: cluster):
for each its settings, the store's keys and a certificate, and a first user.
What the flags do not say is asked. The store's keys are taken from
MINIO_ACCESS_KEY and MINIO_SECRET_KEY, or AWS_ACCESS_KEY_ID and
AWS_SECRET_ACCESS_KEY.

Before, it tries the store and the machines' names, and on one of the brokers'
machines its disk (how long an fdatasync takes), clock and ports. If something
would not work, nothing is written. It starts nothing, and replaces nothing.

With --second-site it adds the brokers of a second site to the first site's
directory. Both then have one authority, and the users come with the copy. --store
names the copy that 'thermocline store copy' has made.

With loopback addresses as hosts, all brokers run on this machine, for a trial.
macOS needs them first: sudo ifconfig lo0 alias 127.0.0.2, and so on.`,
		Example: `  thermocline init
  thermocline init --hosts b1.example,b2.example,b3.example \
      --store minio://minio.example:9000/thermocline --create-bucket
  thermocline init --hosts 127.0.0.1,127.0.0.2,127.0.0.3 --store file:///tmp/bucket
  thermocline init --second-site --hosts c1.example,c2.example,c3.example \
      --store minio://copy.example:9000/thermocline`,
		Args: cobra.MaximumNArgs(1),
	}
	f := cmd.Flags()
	f.StringSliceVar(&p.hosts, "hosts", nil, "the brokers' machines, as clients and they themselves reach them")
	f.StringSliceVar(&p.racks, "racks", nil, "the rack or zone of each host, in the same order; with three or more, any one may fail")
	f.StringVar(&p.store, "store", "", "the object store: "+storeForms)
	f.StringVar(&p.dataDir, "data-dir", defaultDataDir, "where each broker keeps its log")
	f.BoolVar(&p.plaintext, "plaintext", false, "no TLS, no users: for a network on which everybody is trusted")
	f.BoolVar(&p.createBucket, "create-bucket", false, "make the store's bucket if it does not exist")
	f.BoolVar(&p.secondSite, "second-site", false, "add brokers that wait on a copy to the directory of the first site")
	f.BoolVar(&force, "force", false, "write the files although the checks find problems")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, out := cmd.Context(), cmd.OutOrStdout()
		p.dir, p.keys = cmp.Or(append(args, "cluster")...), keysOfEnvironment()
		if err := p.ask(newDialogue(ctx, cmd.InOrStdin(), out)); err != nil {
			return err
		}
		if onOneMachine(p.hosts) {
			var err error
			if p.dir, err = filepath.Abs(p.dir); err != nil {
				return err
			}
			if p.dataDir == defaultDataDir {
				p.dataDir = filepath.Join(p.dir, "data")
			}
		}
		if err := p.validate(); err != nil {
			return err
		}
		fmt.Fprintln(out, "Checking…")
		found := p.check(ctx)
		if ctx.Err() != nil {
			return errStopped
		}
		if checkup.Print(out, found); checkup.Worst(found) == checkup.Problem && !force {
			return errors.New("nothing was written: fix the problems, or give --force if they do not apply to the brokers' machines")
		}
		if err := p.write(); err != nil {
			return err
		}
		if onOneMachine(p.hosts) {
			return p.tellTrial(out)
		}
		p.tellNextSteps(out)
		return nil
	}
	return cmd
}

var errStopped = cli.Interrupted{Cause: errors.New("nothing was written")}

// keysOfEnvironment leaves out those of a session, which would run out under the brokers.
func keysOfEnvironment() remote.Keys {
	for _, names := range remote.KeyNames {
		session := names[0] == "AWS_ACCESS_KEY_ID" && os.Getenv("AWS_SESSION_TOKEN") != ""
		if k := (remote.Keys{Access: os.Getenv(names[0]), Secret: os.Getenv(names[1])}); k.Access != "" && !session {
			return k
		}
	}
	return remote.Keys{}
}

func (p *plan) tellNextSteps(out io.Writer) {
	fmt.Fprintf(out, `
Written: %s. Copy each to its machine, and there, as root:

  install -m 640 -g thermocline HOST/* %s/
  thermocline doctor --config %[2]s/broker.yaml
  systemctl enable --now thermocline

Open 9092 to clients; 9095, 2379 and 2380 between the brokers.`, p.brokerDir("HOST"), settingsDir)
	if p.secondSite {
		fmt.Fprint(out, "\n\n", secondSiteWaits)
		return
	}

	fmt.Fprintf(out, " When all have started:\n\n  thermocline topic create greetings -b %s", net.JoinHostPort(p.hosts[0], "9092"))
	if p.plaintext {
		fmt.Fprint(out, "\n\nThe console is at http://127.0.0.1:9644 on each broker's machine.\n")
		return
	}
	fmt.Fprintf(out, ` --command-config %s

The console is at https://%s; that file has the password of its user admin.
Keep %s safe: it has the key that signs certificates. They last two years: then run
thermocline certs renew --dir %[3]s, and copy each broker.pem to its machine again.
`, filepath.Join(p.dir, certs.AdminFile), net.JoinHostPort(p.hosts[0], "9644"), p.dir)
}

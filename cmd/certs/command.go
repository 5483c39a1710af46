package certs

import (
	"fmt"
	"net"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"
)

// Command is thermocline certs.
func Command() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "certs",
		Short: "Create a private certificate authority, and certificates for brokers and clients",
		Long: `Make a private certificate authority and certificates, without internet or openssl.
All is kept in one directory; its ca.key signs, and belongs on no broker.`,
	}
	o := &options{}
	cmd.PersistentFlags().StringVar(&o.dir, "dir", "certs", "the authority's directory")
	cmd.PersistentFlags().IntVar(&o.days, "days", int(DefaultValidity/day), "how long new certificates last")
	cmd.PersistentPreRunE = func(*cobra.Command, []string) error {
		if most := int(authorityValidity / day); o.days < 1 || o.days > most {
			return fmt.Errorf("--days is %d: write 1 to %d", o.days, most)
		}
		return nil
	}
	cmd.AddCommand(o.initCommand(), o.authorityCommand(), &cobra.Command{
		Use: "broker HOST…", Short: "Make the directory of another broker, or one with other names",
		Example: "  thermocline certs broker b4.example+10.0.0.4",
		RunE:    o.each("host", (*Directory).AddBroker),
	}, &cobra.Command{
		Use: "client NAME…", Short: "Make a key and certificate for a client, who is User:CN=NAME",
		Example: "  thermocline certs client billing\n  thermocline topic list --tls-ca certs/ca.pem --tls-cert certs/clients/billing.pem",
		RunE:    o.each("client", (*Directory).AddClient),
	}, &cobra.Command{
		Use: "renew", Short: "Renew all certificates; copy them to the brokers, which reload them without a restart",
		Args: cobra.NoArgs, RunE: o.renew,
	})
	return cmd
}

const day = 24 * time.Hour

type options struct {
	dir  string
	days int
}

func (o *options) validity() time.Duration { return time.Duration(o.days) * day }

func (o *options) initCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "init",
		Short: "Make an authority, a certificate for each broker, and a first administrator",
		Long: `Make an authority, a directory for each broker, and the password of a first
administrator. A broker that is given its directory (certs.dir) speaks TLS on all ports, and
requires clients to log in unless its listeners say otherwise. All but the administrator may
do only what ACLs allow them.

Name each broker as clients and the other brokers do; several names of one go with +.`,
		Example: `  thermocline certs init --hosts b1.example,b2.example,b3.example+10.0.0.3
  thermocline broker --config broker.yaml --certs.dir certs/brokers/b1.example`,
		Args: cobra.NoArgs,
	}
	hosts := cmd.Flags().StringSlice("hosts", []string{"localhost"}, "the brokers' host names or addresses")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if len(*hosts) == 0 {
			return fmt.Errorf("--hosts is empty: name the brokers")
		}
		d, err := Init(o.dir, o.validity(), *hosts...)
		if err != nil {
			return err
		}
		out := cmd.OutOrStdout()
		fmt.Fprintf(out, "The authority is in %s: keep its ca.key safe; clients trust its ca.pem.\n\nCopy each broker its directory, and start it:\n", o.dir)
		for _, host := range *hosts {
			fmt.Fprintf(out, "  thermocline broker --config broker.yaml --certs.dir %s\n", d.BrokerDir(host))
		}
		fmt.Fprintf(out, "\nThen, as the first administrator:\n  thermocline user add alice -b %s --command-config %s\n",
			net.JoinHostPort(filepath.Base(d.BrokerDir((*hosts)[0])), "9092"), filepath.Join(o.dir, AdminFile))
		return nil
	}
	return cmd
}

// each makes a command that adds something for each argument, and prints where.
func (o *options) each(what string, add func(*Directory, string) (string, error)) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, names []string) error {
		if len(names) == 0 {
			return fmt.Errorf("name a %s: see %s --help", what, cmd.CommandPath())
		}
		d, err := OpenDirectory(o.dir, o.validity())
		if err != nil {
			return err
		}
		for _, name := range names {
			path, err := add(d, name)
			if err != nil {
				return err
			}
			fmt.Fprintln(cmd.OutOrStdout(), path)
		}
		return nil
	}
}

func (o *options) renew(cmd *cobra.Command, _ []string) error {
	d, err := OpenDirectory(o.dir, o.validity())
	if err != nil {
		return err
	}
	files, err := d.Renew()
	for _, file := range files {
		fmt.Fprintln(cmd.OutOrStdout(), file)
	}
	return err
}

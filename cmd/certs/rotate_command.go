package certs

import (
	"fmt"

	"github.com/spf13/cobra"
)

// What the operator has to do after each step. %[1]s is the directory.
const (
	afterAdd = `A new authority is trusted beside the present one, which still signs. Now:

  1. Copy %[1]s/brokers/HOST/ca.pem to each broker's machine.
  2. Restart the brokers one after the other. thermocline status names those that still need it.
  3. Give %[1]s/ca.pem to all clients. %[1]s/admin.properties has both authorities.
  4. Run: thermocline certs authority switch --dir %[1]s
`
	afterSwitch = `The new authority has signed new certificates for all brokers and clients. Now:

  1. Copy %[1]s/brokers/HOST/broker.pem to each broker's machine. Brokers load it without a restart.
  2. Give each client that has a certificate its file from %[1]s/clients.
  3. When all use them, run: thermocline certs authority retire --dir %[1]s
`
	afterRetire = `The former authority is no longer trusted. Now:

  1. Copy %[1]s/brokers/HOST/ca.pem to each broker's machine.
  2. Give %[1]s/ca.pem to all clients.
  3. If the former key may be known to others, restart the brokers one after the other:
     open connections and the embedded etcd trust it until then.
`
)

func (o *options) authorityCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "authority",
		Short: "Change the certificate authority while the cluster runs",
		Long: `Change the certificate authority in three steps: add, switch, retire.
Each changes only the files in --dir, and says which to copy before the next step.`,
	}
	cmd.AddCommand(
		o.step("add", "Step 1: make a new authority, and trust it beside the present one", (*Directory).addAuthority, afterAdd),
		o.step("switch", "Step 2: have the new authority sign all certificates", (*Directory).switchAuthority, afterSwitch),
		o.step("retire", "Step 3: stop trusting the former authority", (*Directory).retireAuthority, afterRetire),
	)
	return cmd
}

// step makes a command that changes the directory, and prints what to do then.
func (o *options) step(name, short string, change func(*Directory) error, then string) *cobra.Command {
	run := func(cmd *cobra.Command, _ []string) error {
		d, err := OpenDirectory(o.dir, o.validity())
		if err != nil {
			return err
		}
		if err := change(d); err != nil {
			return err
		}

		_, err = fmt.Fprintf(cmd.OutOrStdout(), then, o.dir)
		return err
	}
	return &cobra.Command{Use: name, Short: short, Args: cobra.NoArgs, RunE: run}
}

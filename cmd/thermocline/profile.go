package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"thermocline/cmd/cli"
	"thermocline/cmd/internal/profile"
	"thermocline/wal/vfs"
)

func profileCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "profile",
		Short: "Keep a cluster's address and login under a name",
		Long: `Keep the flags that reach a cluster under a name. A command uses a profile only if
--profile or $THERMOCLINE_PROFILE names it. Flags and environment variables win
over what the profile has.

A profile holds no secret: it names the files with the password, token or key.`,
		Example: `  thermocline profile set prod -b broker1:9092 --tls-ca ca.pem --user alice --password-file alice.password
  thermocline topic list --profile prod
  export THERMOCLINE_PROFILE=prod`,
	}
	cmd.AddCommand(profileSet(), profileList(), profileShow(), profileDelete())
	return cmd
}

func profileSet() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set NAME",
		Short: "Create a profile, or change some of its flags",
		Long: `Create a profile, or change some of its flags. The others stay as they are. An
empty value removes a flag. The environment is not read, and no cluster is contacted.`,
		Example: `  thermocline profile set staging -b staging:9092
  thermocline profile set prod --user bob --password-file bob.password
  thermocline profile set prod --registry ""`,
		Args:              cli.NameOf("profile", "prod -b broker1:9092"),
		ValidArgsFunction: profile.Complete,
		RunE: func(cmd *cobra.Command, args []string) error {
			name := args[0]

			p, err := profile.Load(name)
			if errors.Is(err, profile.ErrNotFound) {
				p = profile.Profile{}
			} else if err != nil {
				return err
			}

			if err := changeProfile(p, cmd.Flags()); err != nil {
				return err
			}
			if err := profile.Save(name, p); err != nil {
				return err
			}

			_, err = fmt.Fprintf(cmd.OutOrStdout(), "saved %s: use it with --profile %[1]s, or export THERMOCLINE_PROFILE=%[1]s\n", name)
			return err
		},
	}

	for _, f := range profile.Flags {
		switch f.Name {
		case "bootstrap-server":
			cmd.Flags().StringP(f.Name, "b", "", f.Usage)
		case "tls":
			cmd.Flags().Bool(f.Name, false, f.Usage)
		default:
			cmd.Flags().String(f.Name, "", f.Usage)
		}
	}
	return cmd
}

// changeProfile puts the flags that were given into p.
func changeProfile(p profile.Profile, flags *pflag.FlagSet) error {
	for _, f := range profile.Flags {
		flag := flags.Lookup(f.Name)
		if !flag.Changed {
			continue
		}

		value := flag.Value.String()
		if value == flag.DefValue {
			delete(p, f.Name)
			continue
		}

		value, err := storedValue(f, value)
		if err != nil {
			return fmt.Errorf("--%s: %w", f.Name, err)
		}
		p[f.Name] = value
	}
	return nil
}

// storedValue checks a flag's value, and makes a path independent of the working directory.
func storedValue(f profile.Flag, value string) (string, error) {
	isAddress := f.Name == "bootstrap-server" || f.Name == "http" || f.Name == "registry"
	if isAddress && strings.Contains(value, "@") {
		return "", errors.New("expected an address without a user or password: give those with --user and --password-file")
	}
	if !f.IsFile {
		return value, nil
	}

	info, err := os.Stat(value)
	if err != nil {
		return "", err
	}
	if !info.Mode().IsRegular() {
		return "", fmt.Errorf("expected a file that later commands can read again, found %s, which is none", cli.Shown(value))
	}

	if f.IsSecret {
		if _, err := vfs.ReadSecret(value); err != nil {
			return "", err
		}
	}
	return filepath.Abs(value)
}

// listedProfile is one line of the list.
type listedProfile struct {
	Name string `json:"name"`
	// InUse is set if $THERMOCLINE_PROFILE names it.
	InUse bool            `json:"in_use"`
	Flags profile.Profile `json:"flags"`
}

func profileList() *cobra.Command {
	var output cli.Output
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the profiles; a star marks that of $THERMOCLINE_PROFILE",
		Args:    cobra.NoArgs,
		PreRunE: func(*cobra.Command, []string) error { return output.Check() },
		RunE: func(cmd *cobra.Command, _ []string) error {
			names, err := profile.Names()
			if err != nil {
				return err
			}

			// A damaged file does not hide the other profiles.
			var failed error
			list := []listedProfile{}
			for _, name := range names {
				p, err := profile.Load(name)
				if err != nil {
					failed = errors.Join(failed, err)
					continue
				}
				list = append(list, listedProfile{Name: name, InUse: name == os.Getenv("THERMOCLINE_PROFILE"), Flags: p})
			}

			err = output.Print(cmd, list, func(out io.Writer) error { return printProfiles(out, list) })
			return errors.Join(failed, err)
		},
	}
	output.AddFlag(cmd)
	return cmd
}

func printProfiles(out io.Writer, list []listedProfile) error {
	table := cli.Table(out, "PROFILE", "BOOTSTRAP SERVER", "USER")
	for _, p := range list {
		name := p.Name
		if p.InUse {
			name += "*"
		}
		_, _ = fmt.Fprintf(table, "%s\t%s\t%s\n", name, p.Flags["bootstrap-server"], cli.OrDash(p.Flags["user"])) // Flush has the error.
	}
	return table.Flush()
}

func profileShow() *cobra.Command {
	var output cli.Output
	cmd := &cobra.Command{
		Use:               "show NAME",
		Short:             "Show the flags of a profile",
		Args:              cli.NameOf("profile", "prod"),
		ValidArgsFunction: profile.Complete,
		PreRunE:           func(*cobra.Command, []string) error { return output.Check() },
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := profile.Load(args[0])
			if err != nil {
				return err
			}

			return output.Print(cmd, p, func(out io.Writer) error {
				table := cli.Table(out, "FLAG", "VALUE")
				for _, f := range profile.Flags {
					if value, ok := p[f.Name]; ok {
						_, _ = fmt.Fprintf(table, "--%s\t%s\n", f.Name, cli.Shown(value)) // Flush has the error.
					}
				}
				return table.Flush()
			})
		},
	}
	output.AddFlag(cmd)
	return cmd
}

func profileDelete() *cobra.Command {
	return &cobra.Command{
		Use:               "delete NAME",
		Short:             "Delete a profile; the files that it names stay",
		Args:              cli.NameOf("profile", "prod"),
		ValidArgsFunction: profile.Complete,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := profile.Delete(args[0]); err != nil {
				return err
			}

			_, err := fmt.Fprintf(cmd.OutOrStdout(), "deleted %s\n", args[0])
			return err
		},
	}
}

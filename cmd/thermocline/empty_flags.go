package main

import "github.com/spf13/cobra"

// warnOfEmpty names those of some flags that were given an empty value, as a script's unset variable does.
// Without them the command takes another store, time or set of records. Some scripts rely on that, so it goes on.
func warnOfEmpty(cmd *cobra.Command, names ...string) {
	for _, name := range names {
		if flag := cmd.Flag(name); flag.Changed && flag.Value.String() == "" {
			cmd.PrintErrf("WARNING: --%s is empty, so the command goes on as if it were left out\n", name)
		}
	}
}

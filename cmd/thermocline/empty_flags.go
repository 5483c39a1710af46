package main

import (
	"fmt"

	"github.com/spf13/cobra"
)

// refuseEmpty fails if one of these flags was given an empty value, as a script's unset variable does.
// It is for flags without which the command would take another store, time or set of records.
func refuseEmpty(cmd *cobra.Command, names ...string) error {
	for _, name := range names {
		if flag := cmd.Flag(name); flag.Changed && flag.Value.String() == "" {
			return fmt.Errorf("--%s is empty: give it a value, or leave the flag out", name)
		}
	}
	return nil
}

// Package skip has the flag --skip-offsets of the commands that bring a cluster back after a loss.
package skip

import (
	"fmt"
	"strconv"

	"github.com/spf13/pflag"

	"thermocline/ingest/restore"
)

const (
	// Default explains the value auto.
	Default = "auto is a million for each second since the loss, and at least a billion"

	// Warning says what follows if no offsets are skipped.
	Warning = "New records take the offsets of lost ones. A reader that keeps its own position (Spark, Flink, a sink) and had read " +
		"lost records misses as many new ones, without an error. --skip-offsets prevents that."
)

// Offsets is how many offsets each partition skips: 0, restore.SkipAuto, or a count.
type Offsets int64

// AddFlag adds the flag, whose value may be left out.
func (o *Offsets) AddFlag(flags *pflag.FlagSet) {
	flags.Var(o, "skip-offsets", "begin new records beyond all offsets that may have been given out, or =N beyond the last; "+Default)
	flags.Lookup("skip-offsets").NoOptDefVal = "auto"
}

// Set implements pflag.Value.
func (o *Offsets) Set(text string) error {
	if text == "auto" {
		*o = restore.SkipAuto
		return nil
	}

	count, err := strconv.ParseInt(text, 10, 64)
	if err != nil || count < 1 || count > restore.SkipMax {
		return fmt.Errorf("expected auto, or a number from 1 to %d", int64(restore.SkipMax))
	}
	*o = Offsets(count)
	return nil
}

// String implements pflag.Value.
func (o *Offsets) String() string {
	if *o == restore.SkipAuto {
		return "auto"
	}
	return strconv.FormatInt(int64(*o), 10)
}

// Type implements pflag.Value.
func (o *Offsets) Type() string { return "count" }

package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

// Output is --output: a table for people, or JSON for scripts.
type Output struct{ Form string }

// AddFlag gives cmd, and the commands below it, --output.
func (o *Output) AddFlag(cmd *cobra.Command) {
	cmd.PersistentFlags().StringVarP(&o.Form, "output", "o", "table", "table or json")
	CompleteValues(cmd, map[string][]string{"output": {"table", "json"}})
}

// Check refuses a form that there is not.
func (o *Output) Check() error {
	if o.Form != "table" && o.Form != "json" {
		return fmt.Errorf("--output is table or json, not %q", o.Form)
	}
	return nil
}

// Print writes v as JSON, or as table does.
func (o *Output) Print(cmd *cobra.Command, v any, table func(io.Writer) error) error {
	if o.Form == "json" {
		return PrintJSON(cmd.OutOrStdout(), v)
	}
	return table(cmd.OutOrStdout())
}

// PrintJSON writes v as indented JSON.
func PrintJSON(out io.Writer, v any) error {
	enc := json.NewEncoder(out)
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

// Table begins a table; Flush ends it.
func Table(out io.Writer, columns ...string) *tabwriter.Writer {
	w := tabwriter.NewWriter(out, 2, 4, 2, ' ', 0)
	fmt.Fprintln(w, strings.Join(columns, "\t"))
	return w
}

// Field prints one line of a description.
func Field(out io.Writer, name string, value any) {
	fmt.Fprintf(out, "%-12s  %v\n", name, value)
}

// JoinInts lists numbers with commas between them.
func JoinInts(list []int32) string {
	parts := make([]string, len(list))
	for i, n := range list {
		parts[i] = strconv.Itoa(int(n))
	}
	return strings.Join(parts, ",")
}

// OrDash keeps a cell of a table from being empty.
func OrDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// Plural chooses the word for n things.
func Plural(n int, one, many string) string {
	if n == 1 {
		return one
	}
	return many
}

// ReportProgress prints line(false) once a second when w is a terminal, and
// line(true), if it is not empty, when the returned function is called.
func ReportProgress(w io.Writer, line func(final bool) string) (stop func()) {
	done, finished := make(chan struct{}), make(chan struct{})
	terminal := IsTerminal(w)
	go func() {
		defer close(finished)
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for {
			select {
			case <-done:
				return
			case <-tick.C:
				if terminal {
					fmt.Fprintf(w, "\r\033[K%s", line(false))
				}
			}
		}
	}()
	return func() {
		close(done)
		<-finished
		if terminal {
			fmt.Fprint(w, "\r\033[K")
		}
		if last := line(true); last != "" {
			fmt.Fprintln(w, last)
		}
	}
}

// IsTerminal tells whether a person reads w.
func IsTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

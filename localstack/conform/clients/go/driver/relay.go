package driver

import (
	"bufio"
	"context"
	"fmt"
	"iter"
	"os"
	"strings"
)

// Relay is an application that runs until it is killed: a producer of the lines of its input, or a
// group's consumer. scenarios.md says what it prints. It leaves the library's defaults alone.
type Relay struct {
	Login
	// Settings are those of the command line, by the library's names.
	Settings map[string]string
}

// RunRelay runs a relay, if the command line asks for one, and tells whether it has.
func RunRelay(produce, consume func(context.Context, Relay) error) bool {
	if len(os.Args) < 3 {
		return false
	}
	role := map[string]func(context.Context, Relay) error{"produce": produce, "consume": consume}[os.Args[1]]
	if role == nil {
		return false
	}

	login, err := readLogin(os.Args[2])
	if err != nil {
		panic(err)
	}

	r := Relay{Login: login, Settings: map[string]string{}}
	for _, setting := range os.Args[3:] {
		name, value, hasValue := strings.Cut(setting, "=")
		if !hasValue {
			value = "true"
		}
		r.Settings[name] = value
	}

	if err := role(context.Background(), r); err != nil {
		panic(err)
	}
	return true
}

// Apply puts each setting into the variable that its name points to.
func (r Relay) Apply(variables map[string]any) error {
	for name, value := range r.Settings {
		if variables[name] == nil {
			return fmt.Errorf("this driver does not know the setting %s: add it", name)
		}
		if _, err := fmt.Sscan(value, variables[name]); err != nil {
			return fmt.Errorf("%s: expected a value for a %T, found %q", name, variables[name], value)
		}
	}
	return nil
}

// Values are what a producer is to send.
func (Relay) Values() iter.Seq[string] {
	return func(yield func(string) bool) {
		lines := bufio.NewScanner(os.Stdin)
		for lines.Scan() && yield(lines.Text()) {
		}
	}
}

// Sent reports what became of a value.
func (Relay) Sent(value []byte, err error) {
	if err != nil {
		say("failed %s %v\n", value, err)
		return
	}
	say("acknowledged %s\n", value)
}

// Read reports a record.
func (Relay) Read(partition int32, offset int64, value []byte) {
	say("read %d %d %s\n", partition, offset, value)
}

// say writes a line of the report.
func say(format string, args ...any) {
	if _, err := fmt.Fprintf(os.Stdout, format, args...); err != nil {
		panic(err) // nobody listens any more
	}
}

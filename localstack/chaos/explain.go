package chaos

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime/pprof"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A run that fails says in its output what it takes to find the cause: its folder may be
// gone with the machine.

// quoted is how many lines of a log are shown.
const quoted = 8

// appender adds to a file without keeping it open: clients come and go.
type appender string

// Write implements io.Writer.
func (a appender) Write(line []byte) (int, error) {
	f, err := os.OpenFile(string(a), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return f.Write(line)
}

// clientLog is the file of the clients that a name of Clients.counts stands for.
func (w *World) clientLog(name string) string {
	return filepath.Join(w.dir, strings.ReplaceAll(kindOf(name), " ", "-")+".log")
}

// logAs has a client write to the clientLog of that name.
func (w *World) logAs(name string) kgo.Opt {
	prefix := func() string { return time.Now().Format(timeOfDay) + " " + name + " " }
	return kgo.WithLogger(kgo.BasicLogger(appender(w.clientLog(name)), kgo.LogLevelInfo, prefix))
}

// quote shows the last lines of a log that match.
func (w *World) quote(file, pattern string) {
	text, err := os.ReadFile(file)
	if err != nil {
		w.Say("%v", err)
	}
	lines := regexp.MustCompile(".*"+pattern+".*").FindAll(text, -1)
	for _, line := range lines[max(0, len(lines)-quoted):] {
		fmt.Fprintf(w.timeline, "  %s: %.300s\n", filepath.Base(file), line)
	}
}

// explainBroker shows a broker's last warnings, and what it tells clients.
func (w *World) explainBroker(b int) {
	w.quote(w.Brokers[b].LogFile, "level=(WARN|ERROR)")
	s, err := w.pages.status(context.Background(), b)
	if err != nil {
		return // Preserve tells
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	adm, err := kadm.NewOptClient(kgo.SeedBrokers(w.Bootstrap()[b]))
	if err != nil {
		w.Say("%v", err)
		return
	}
	defer adm.Close()
	m, err := adm.Metadata(ctx, events) // a first request goes to the seed
	var places []string
	for _, p := range m.Topics[events].Partitions.Sorted() {
		places = append(places, fmt.Sprint(p.Leader, p.ISR))
	}
	w.Say("broker %d: ready: %s; lists %v; leaders and in-sync sets of %s: %q; error: %v", b+1, s.Ready, m.Brokers.NodeIDs(), events, places, err)
}

// explain shows what stuck clients have logged last and wait for, and what brokers say of the groups.
func (c *Clients) explain(stuck []string) {
	c.w.Preserve()
	var logs []string
	for _, name := range stuck {
		logs = append(logs, c.w.clientLog(name))
	}
	for _, log := range slices.Compact(logs) {
		c.w.quote(log, ".")
	}
	for _, calls := range hangingCalls() {
		c.w.Say("a client hangs in %s", calls)
	}
	adm, err := kadm.NewOptClient(slices.Concat(impatient, []kgo.Opt{kgo.SeedBrokers(c.w.Bootstrap()...)})...)
	if err != nil {
		c.w.Say("%v", err)
		return
	}
	defer adm.Close()
	ctx, cancel := context.WithTimeout(c.ctx, 20*time.Second)
	defer cancel()
	classic, classicErr := adm.DescribeGroups(ctx, "classic", c.job.Group)
	for _, g := range classic.Sorted() {
		c.w.Say("group %s on broker %d is %s; error: %v", g.Group, g.Coordinator.NodeID, g.State, g.Err)
		for _, m := range g.Members {
			assigned, _ := m.Assigned.AsConsumer()
			c.w.Say("  %s has %v", m.MemberID, assigned)
		}
	}
	next, nextErr := adm.DescribeConsumerGroups(ctx, "consumer")
	for _, g := range next.Sorted() {
		c.w.Say("group %s on broker %d is %s in epoch %d; error: %v", g.Group, g.Coordinator.NodeID, g.State, g.Epoch, g.Err)
		for _, m := range g.Members {
			c.w.Say("  %s has %v in epoch %d, and is to have %v", m.ClientID, m.Assignment.Sorted(), m.MemberEpoch, m.TargetAssignment.Sorted())
		}
	}
	txns, err := adm.ListTransactions(ctx, nil, nil)
	c.w.Say("transactions: %v; errors of these questions: %v", txns.Sorted(), []error{classicErr, nextErr, err})
}

var clientCall = regexp.MustCompile(`(?m)^(?:net|\S+/kgo)\.\(\*\w+\)\.\w+`)

// hangingCalls names the stacks that have waited for a broker for a minute or more, which
// no client's log tells.
func hangingCalls() (found []string) {
	var all strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&all, 2) // a Builder does not fail
	for stack := range strings.SplitSeq(all.String(), "\n\n") {
		if strings.Contains(stack, " minutes]") && strings.Contains(stack, "kgo.(*broker") {
			calls := clientCall.FindAllString(stack, -1)
			for i, call := range calls {
				calls[i] = call[strings.LastIndexByte(call, '.')+1:]
			}
			found = append(found, strings.Join(calls, " < "))
		}
	}
	slices.Sort(found)
	return slices.Compact(found)
}

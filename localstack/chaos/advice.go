package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// remedy is what the operator does when a message has some words.
type remedy struct {
	words string // a regular expression
	// do gets the message. Nil means to wait.
	do func(o *operator, ctx context.Context, message string) error
}

// remedies are all that the operator understands. The first that matches counts. Advice of status
// that matches none fails the run, so new advice needs a row.
var remedies = []remedy{
	// No fault takes a majority's data and leaves it to the operator, so a loss is never needed.
	{`Only if all of them respond.*--accept-loss`, (*operator).mendCause},
	{`Start the brokers that are down.*If none has.*--accept-loss`, (*operator).startOrRefuse},
	{`--accept-loss`, (*operator).refuse},

	{`Put the previous certificate back, have all brokers trust both`, (*operator).redoAuthority},
	{`restart this broker, while all others run`, (*operator).restartNamed},
	{`If the store was replaced, copy the objects that it lacks`, (*operator).restoreIfReplaced},
	{`copy the objects that it lacks|Put them back from .*the former store`, (*operator).restoreObjects},
	{`Start it again|Bring back brokers? \d`, (*operator).startNamed},
	{`Check whether it runs|Bring it back|Bring back either|bring (either|both) back|repair the connection`, (*operator).mendCause},
	{`Check the device|Check the MTU|Check the firewalls|Check the links|Make room in|free \S+ there|check the store`, (*operator).mendCause},

	{`An election takes seconds|catches up by itself|get their replicas by themselves|Stop no other broker`, nil},
	{`Balancing moves replicas|becomes a member by itself|uploaded again by itself|logs say why`, nil},
}

// follow does what the brokers' logs have advised since the last call, and then what these findings advise.
// It returns errOutdated after a long remedy.
func (o *operator) follow(ctx context.Context, findings []finding) error {
	logged, err := o.readLogs()
	if err != nil {
		return err
	}
	for _, line := range logged {
		if _, err := o.carryOut(ctx, line); err != nil {
			return err
		}
	}

	for _, f := range findings {
		if !f.grave() {
			continue
		}
		understood, err := o.carryOut(ctx, strings.TrimSpace(f.What+" "+f.Do))
		switch {
		case err != nil:
			return err
		case !understood && f.Do != "":
			return fmt.Errorf("the operator cannot carry out %q, after %q: no row of remedies matches", f.Do, f.What)
		}
	}
	return nil
}

// errOutdated ends a remedy that has changed so much that the findings after it no longer hold.
var errOutdated = errors.New("status must be asked again")

func (o *operator) carryOut(ctx context.Context, message string) (understood bool, _ error) {
	at := slices.IndexFunc(remedies, func(r remedy) bool { return regexp.MustCompile(r.words).MatchString(message) })
	if at < 0 || remedies[at].do == nil {
		return at >= 0, nil
	}

	if !o.told[remedies[at].words] {
		o.told[remedies[at].words] = true
		o.w.Say("  the operator follows %.300q", message)
	}
	return true, remedies[at].do(o, ctx, message)
}

// readLogs returns the new lines that speak of accepting a loss, each after its broker's name. Other advice is in status too.
func (o *operator) readLogs() (lines []string, _ error) {
	for _, b := range o.w.members {
		text, err := readFrom(o.w.Brokers[b].LogFile, o.logRead[b])
		if err != nil {
			return nil, err
		}
		text = text[:strings.LastIndexByte(text, '\n')+1]
		o.logRead[b] += int64(len(text))

		for line := range strings.Lines(text) {
			if strings.Contains(line, "--accept-loss") {
				lines = append(lines, fmt.Sprintf("broker %d logs: %s", b+1, strings.TrimSpace(line)))
			}
		}
	}
	return lines, nil
}

func readFrom(name string, offset int64) (string, error) {
	f, err := os.Open(name)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }()

	if _, err := f.Seek(offset, io.SeekStart); err != nil {
		return "", err
	}
	text, err := io.ReadAll(f)
	return string(text), err
}

var (
	brokerList = regexp.MustCompile(`[Bb]rokers? (\d+(?:(?:, | and )\d+)*)`)
	number     = regexp.MustCompile(`\d+`)
)

// named are the brokers of the first list in a message.
func (o *operator) named(message string) (brokers []int, _ error) {
	for _, word := range number.FindAllString(brokerList.FindString(message), -1) {
		id, err := strconv.Atoi(word)
		if err != nil || !slices.Contains(o.w.members, id-1) {
			return nil, fmt.Errorf("the cluster has no broker %s: %s", word, message)
		}
		brokers = append(brokers, id-1)
	}
	if len(brokers) == 0 {
		return nil, fmt.Errorf("the message names no broker: %s", message)
	}
	return brokers, nil
}

// mendCause stands for checks and repairs of machines, links and stores, which find what the harness has broken.
func (o *operator) mendCause(context.Context, string) error { return o.mend() }

// startNamed starts the brokers that do not run. For the others, as with systemctl start, nothing happens.
func (o *operator) startNamed(_ context.Context, message string) error {
	brokers, err := o.named(message)
	for _, b := range brokers {
		err = errors.Join(err, o.start(b))
	}
	return err
}

func (o *operator) start(broker int) error {
	if !o.w.ended(broker) {
		return nil
	}
	if err := o.w.Brokers[broker].Stop(); err != nil { // it has ended by itself
		return err
	}
	return o.w.RestartBroker(broker)
}

func (o *operator) startOrRefuse(ctx context.Context, message string) (err error) {
	if !slices.ContainsFunc(o.w.members, o.w.ended) {
		return o.refuse(ctx, message)
	}
	for _, b := range o.w.members {
		err = errors.Join(err, o.start(b))
	}
	return err
}

func (o *operator) refuse(ctx context.Context, message string) error {
	harm := "nothing is lost"
	if o.probe(ctx) == nil {
		harm += ", and the cluster serves"
	}
	return fmt.Errorf("the advice is to stop all brokers and accept a loss, although %s: %s", harm, message)
}

func (o *operator) restartNamed(ctx context.Context, message string) error {
	brokers, err := o.named(message)
	if err == nil {
		err = o.restart(ctx, brokers[0])
	}
	if err != nil {
		return err
	}
	return errOutdated
}

// redoAuthority does each part in turn. All brokers trust both authorities already.
func (o *operator) redoAuthority(ctx context.Context, _ string) error {
	if err := o.w.certs.installCertificates(o.w.certs.authorities - 1); err != nil {
		return err
	}
	for _, b := range o.w.members {
		if err := o.restart(ctx, b); err != nil {
			return err
		}
	}
	if err := o.w.certs.installCertificates(o.w.certs.authorities); err != nil {
		return err
	}

	pass(ctx, reloaded)
	return errOutdated
}

func (o *operator) restoreIfReplaced(ctx context.Context, message string) error {
	if o.putBack == nil {
		return nil
	}
	return o.restoreObjects(ctx, message)
}

func (o *operator) restoreObjects(ctx context.Context, message string) error {
	if o.putBack == nil {
		return fmt.Errorf("no object was taken from the store, and status says: %s", message)
	}
	if err := errors.Join(o.mend(), o.putBack(ctx)); err != nil { // the store may be away too
		return err
	}

	if _, err := o.run(ctx, o.desk, "scrub", "--dry-run"); err != nil {
		o.w.Say("  %v", err) // status goes on asking for it
	}
	return errOutdated
}

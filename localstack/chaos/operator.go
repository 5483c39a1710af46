package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"time"

	"thermocline/localstack/processes"
)

// The operator believes what the cluster says of itself, and holds it to its word.

const (
	// noticeWithin is how long a fault may go unreported. The manual's longest time is the 10 s that
	// the probe of an idle disk takes, and a report may be a second old.
	noticeWithin = 11 * time.Second
	// probeAttempts is how often a probe must fail, for visitMax each time, before a word counts as broken.
	// The first outlasts noticeWithin, and the others are for a machine that stalls.
	probeAttempts = 3
	// stopEvery is how many steps, on average, have one in which the operator stops a broker.
	stopEvery = 3
	// maxLongRemedies is how often the wait for a cluster to be well may begin anew: a restart of each broker.
	maxLongRemedies = maxBrokers
)

type operator struct {
	w *World
	// knowsOKToStop is false for a release without that command. Its word is that all is well and ready.
	knowsOKToStop bool
	// topic is the one that is probed.
	topic string
	// logRead is how many bytes of each broker's log have been read.
	logRead map[int]int64
	// putBack copies what the store lacks from the former one; nil if there is none.
	putBack func(context.Context) error

	// The rest is of the present step.
	rng *rand.Rand
	// desk is the broker on whose machine commands are run.
	desk int
	// mend takes the cause of the step's faults away.
	mend func() error
	// told are the messages that the timeline has.
	told map[string]bool
}

// hire gives a cluster an operator, unless it has one.
func hire(ctx context.Context, w *World) error {
	if w.operator != nil {
		return nil
	}

	help, err := processes.Command(ctx, w.binary, "broker", "--help")
	if err != nil {
		return err
	}

	w.operator = &operator{w: w, knowsOKToStop: strings.Contains(help, "ok-to-stop"), logRead: map[int]int64{}}
	return w.operator.renewProbe(ctx)
}

// run runs a command of the binary on a broker's machine, against that broker, and returns its standard output.
func (o *operator) run(ctx context.Context, broker int, args ...string) ([]byte, error) {
	address, err := url.Parse(o.w.HTTP(broker))
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, o.w.binary, append(args, "--http", "127.0.0.1:"+address.Port())...)
	if o.w.certs.authorities > 0 {
		cmd.Args = append(cmd.Args, "--tls-ca", o.w.certs.trusted(), "--tls-cert", o.w.certs.operatorKey())
	}

	var out, complaint strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &complaint
	err = o.w.host(broker).Start(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	if err != nil {
		err = fmt.Errorf("thermocline %s at broker %d: %w: %s", strings.Join(args, " "), broker+1, err, strings.TrimSpace(complaint.String()))
	}
	return []byte(out.String()), err
}

// ask decodes what a command prints. Its exit code repeats that, so it is an error only without an answer.
func (o *operator) ask(ctx context.Context, broker int, answer any, args ...string) error {
	ctx, cancel := context.WithTimeout(ctx, pageWithin)
	defer cancel()

	out, err := o.run(ctx, broker, append(args, "--output", "json")...)
	if len(out) == 0 && err != nil {
		return err
	}
	return json.Unmarshal(out, answer)
}

func (o *operator) askStatus(ctx context.Context, broker int) (report, error) {
	var said report
	err := o.ask(ctx, broker, &said, "status")
	return said, err
}

// saysWell is nil if status asks nobody to act.
func (o *operator) saysWell(ctx context.Context) (word string, _ error) {
	said, err := o.askStatus(ctx, o.desk)
	if err == nil && said.Health.grave() {
		err = errors.New(said.Health.What)
	}
	return said.Health.What, err
}

// mayStop is nil if the cluster says that it can do without a broker.
func (o *operator) mayStop(ctx context.Context, broker int) error {
	if !o.knowsOKToStop {
		_, err := o.saysWell(ctx)
		for _, b := range o.w.members {
			err = errors.Join(err, o.w.pages.ready(ctx, b))
		}
		return err
	}

	var said stopVerdict
	err := o.ask(ctx, broker, &said, "broker", "ok-to-stop", fmt.Sprint(broker+1))
	if err == nil && !said.OK {
		err = errors.New(strings.Join(said.Reasons, "; "))
	}
	return err
}

// inspect begins a step's work, while its faults last.
func (o *operator) inspect(ctx context.Context, s Step) error {
	o.rng, o.told = rand.New(rand.NewPCG(s.Seed, 1)), map[string]bool{}
	o.desk = o.drawRunning()
	if s.unseen() {
		return nil
	}
	return o.holdToWell(ctx)
}

// unseen tells whether clients may be stuck beside a cluster that is well.
func (s Step) unseen() bool {
	return slices.ContainsFunc(s.Faults, func(f Fault) bool { return f.Unseen })
}

// drawRunning draws a broker that runs, if there is any. It may be the one that is hurt.
func (o *operator) drawRunning() int {
	first := o.rng.IntN(len(o.w.members))
	order := slices.Concat(o.w.members[first:], o.w.members[:first])
	running := slices.IndexFunc(order, func(b int) bool { return !o.w.ended(b) })
	return order[max(running, 0)]
}

// holdToWell fails if the cluster keeps saying that it is well, and does not serve.
func (o *operator) holdToWell(ctx context.Context) (failed error) {
	for attempt, began := 0, time.Now(); ; attempt++ {
		word, unwell := o.saysWell(ctx)
		if unwell != nil {
			return nil //nolint:nilerr // it makes no promise then
		}
		if attempt == probeAttempts {
			return fmt.Errorf("for %.0f s status at broker %d has said %q, and %w", time.Since(began).Seconds(), o.desk+1, word, failed)
		}

		failed = o.probe(ctx)
		if failed == nil {
			return nil
		}
	}
}

// expectService fails with these words if the cluster does not serve.
func (o *operator) expectService(ctx context.Context, although string) (err error) {
	for range probeAttempts {
		if err = o.probe(ctx); err == nil {
			return nil
		}
	}
	return fmt.Errorf("%s %w", although, err)
}

// respond does what the cluster says while the faults last, which began at injected.
func (o *operator) respond(ctx context.Context, s Step, injected time.Time, mend func() error) error {
	o.mend = mend

	// Two faults may well cost a stop more time than a probe has.
	if o.rng.IntN(stopEvery) == 0 && len(s.Faults) == 1 && !s.unseen() {
		sound := slices.DeleteFunc(slices.Clone(o.w.members), func(b int) bool { return b == o.w.lastVictim })
		if err := o.stopBesideFault(ctx, sound[o.rng.IntN(len(sound))], injected); err != nil {
			return err
		}
	}

	said, _ := o.askStatus(ctx, o.desk) // a broker that is hurt may say nothing
	if err := o.follow(ctx, said.Findings); !errors.Is(err, errOutdated) {
		return err
	}
	return nil // recover asks again
}

// stopBesideFault stops a broker that is still said to be dispensable when the fault has had time to show.
func (o *operator) stopBesideFault(ctx context.Context, broker int, injected time.Time) error {
	for {
		noticed := time.Since(injected) > noticeWithin
		if err := o.mayStop(ctx, broker); err != nil {
			o.w.Say("  the operator may not stop broker %d: %.200v", broker+1, err)
			return nil
		}
		if noticed {
			break
		}
		pass(ctx, time.Second)
	}

	if err := o.probe(ctx); err != nil {
		o.w.Say("  a stop would prove nothing: %v", err)
		return nil
	}
	return o.tryWithout(ctx, broker)
}

// tryWithout stops a broker that is said to be dispensable, and expects service. Then it ends the
// step's faults, and expects the broker to come back.
func (o *operator) tryWithout(ctx context.Context, broker int) error {
	o.w.Say("  the operator stops broker %d, which is said to be dispensable", broker+1)
	if err := o.w.Brokers[broker].Stop(); err != nil {
		return err
	}

	err := o.expectService(ctx, fmt.Sprintf("broker %d was said to be dispensable, and without it", broker+1))
	if err := errors.Join(err, o.mend(), o.w.RestartBroker(broker)); err != nil {
		return err
	}

	if err := o.w.pages.awaitReady(ctx, broker); err != nil {
		return fmt.Errorf("broker %d was said to be dispensable, and does not come back: %w", broker+1, err)
	}
	return nil
}

// restart restarts a broker as the manual says. Another fault on top would make it wait for ever.
func (o *operator) restart(ctx context.Context, broker int) error {
	if err := o.mend(); err != nil {
		return err
	}
	err := await(ctx, fmt.Sprintf("broker %d may be stopped", broker+1), func() error { return o.mayStop(ctx, broker) })
	if err != nil {
		return err
	}
	return o.tryWithout(ctx, broker)
}

// recover does what the cluster says, once the cause of a step's faults is gone, until it is well.
func (o *operator) recover(ctx context.Context, s Step) error {
	if err := o.awaitWell(ctx); err != nil {
		return err
	}
	if err := o.holdToWell(ctx); err != nil {
		return err
	}

	if o.rng.IntN(2*stopEvery) == 0 || s.Faults[0].Latent {
		return o.restart(ctx, o.drawRunning())
	}
	return nil
}

// awaitWell follows advice until none is left. A long remedy, such as a rolling restart, is the
// operator's work and no outage, so the wait begins anew after it.
func (o *operator) awaitWell(ctx context.Context) error {
	for remedied := 0; ; remedied++ {
		anew := false
		err := await(ctx, "status asks for nothing more", func() error {
			err := o.followStatus(ctx)
			anew = errors.Is(err, errOutdated) && remedied < maxLongRemedies
			if anew {
				return nil
			}
			return err
		})
		if !anew {
			return err
		}
	}
}

// followStatus does what status says. It is nil if status asks for nothing, or only for a better
// spread over racks: balancing may take minutes.
func (o *operator) followStatus(ctx context.Context) error {
	if err := o.w.pages.checkStarted(ctx); err != nil {
		return verdict{err}
	}
	said, err := o.askStatus(ctx, o.desk)
	if err != nil {
		return err
	}

	err = o.follow(ctx, said.Findings)
	if errors.Is(err, errOutdated) {
		return fmt.Errorf("%s %s: %w", said.Health.What, said.Health.Do, err)
	}
	if err != nil {
		return verdict{err}
	}

	for _, f := range said.Findings {
		if f.grave() && !aboutRacks(f) {
			return fmt.Errorf("%s %s", f.What, f.Do)
		}
	}
	return nil
}

func aboutRacks(f finding) bool { return strings.HasPrefix(f.What, "The loss of rack") }

package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"thermocline/localstack/hosts"
	"thermocline/localstack/processes"
)

// Fault is one way to hurt a cluster.
type Fault struct {
	Name string
	// Spared are the clients that must get on while it lasts, if it is the only one.
	Spared Who
	// Ambient: it may come on top of another one, since it takes no process or data away.
	Ambient bool
	// OfEtcd: no topic can be made while it lasts. Otherwise newcomers are spared if anybody is.
	OfEtcd bool
	// Grows: it adds a broker, which stays.
	Grows bool
	// Secure: it needs a cluster with TLS and host names.
	Secure bool
	// Cached: it needs brokers with a cache on their disks.
	Cached bool
	// Unseen: it lies between clients and brokers, so no broker can know of it.
	Unseen bool
	// Latent: it shows only at a later restart, so the operator stops a broker afterwards.
	Latent bool
	inject func(*injury) error
}

// Faults are all that a schedule draws from.
var Faults = []Fault{
	{Name: "kill", Spared: Everybody, inject: kill(1)},
	{Name: "kill-two", inject: kill(2)},
	{Name: "kill-all", inject: kill(maxBrokers)},
	{Name: "stop", Spared: Everybody, inject: (*injury).stop},
	{Name: "pause", Spared: Everybody, inject: pause(1)},
	{Name: "pause-all", inject: pause(maxBrokers)},
	{Name: "unplug", Spared: Everybody, Ambient: true, inject: (*injury).unplug},
	{Name: "isolate", Spared: Everybody, Ambient: true, inject: (*injury).isolate},
	{Name: "cut-link", Spared: Everybody, Ambient: true, inject: (*injury).cutLink},
	{Name: "outage", inject: outage},
	{Name: "mute", Spared: Everybody, Ambient: true, inject: (*injury).mute},
	{Name: "deaf", Spared: Everybody, Ambient: true, inject: (*injury).deaf},
	{Name: "unreachable", Spared: Everybody, Ambient: true, inject: (*injury).unreachable},
	{Name: "lost-answers", Ambient: true, Unseen: true, inject: (*injury).loseAnswers},
	{Name: "slow-network", Spared: Everybody, Ambient: true, inject: (*injury).slowNetwork},
	{Name: "small-packets", Spared: Everybody, Ambient: true, inject: smallPackets},
	{Name: "small-packets-at-start", Spared: Everybody, inject: atStart(smallPackets)},
	{Name: "slow-link-at-start", Spared: Everybody, inject: atStart(slowLink)},
	{Name: "isolated-at-start", Spared: Everybody, inject: atStart((*injury).isolate)},
	{Name: "late-dns", Spared: Everybody, Secure: true, inject: atStart(forgetNames)},
	{Name: "new-authority", Spared: Everybody, Secure: true, Latent: true, inject: changeAuthority},
	{Name: "no-files", Latent: true, inject: denyFiles},
	{Name: "rack-lost", Spared: Everybody, Grows: true, inject: loseRack},
	{Name: "slow-disk", Spared: Everybody, inject: disk("takes 200 ms for a sync", hosts.DiskFault{Of: hosts.Syncs, Delay: 200 * time.Millisecond})},
	{Name: "stalled-disk", Spared: Everybody, inject: disk("answers no sync", hosts.DiskFault{Of: hosts.Syncs, Delay: time.Hour})},
	{Name: "failed-sync", Spared: Everybody, inject: disk("fails syncs", hosts.DiskFault{Of: hosts.Syncs, Err: unix.EIO})},
	{Name: "failed-disk", Spared: Everybody, inject: disk("fails reads and writes", hosts.DiskFault{Of: hosts.Reads | hosts.Writes, Err: unix.EIO})},
	{Name: "read-only", Spared: Everybody, inject: disk("is read-only", hosts.DiskFault{Of: hosts.Writes | hosts.Syncs, Err: unix.EROFS})},
	{Name: "full-disk", Spared: Everybody, inject: (*injury).fillDisk},
	{Name: "emptied", Spared: Everybody, inject: (*injury).empty},
	{Name: "bit-rot", Spared: Everybody, inject: rot(1, logFiles)},
	{Name: "bit-rot-all", inject: rot(maxBrokers, logFiles)},
	{Name: "bit-rot-snapshots", Spared: Everybody, inject: rot(1, snapshots)},
	{Name: "bit-rot-running", Spared: Everybody, inject: (*injury).rotRunning},
	{Name: "cache-rot", Spared: Everybody, Cached: true, inject: rotCaches},
	{Name: "file-deleted", Spared: Everybody, inject: (*injury).deleteFile},
	{Name: "directories-swapped", inject: (*injury).swapDirectories},
	{Name: "destroy-two", Spared: Everybody, inject: (*injury).destroyTwo},
	{Name: "clock-ahead", Spared: Everybody, inject: clock(time.Hour)},
	{Name: "clock-behind", Spared: Everybody, inject: clock(-time.Hour)},
	{Name: "store-killed", Spared: Hot, inject: (*injury).killStore},
	{Name: "store-paused", Spared: Hot, inject: (*injury).pauseStore},
	{Name: "store-slow", Spared: Everybody, Ambient: true, inject: (*injury).slowStore},
	{Name: "store-away", Spared: Hot, Ambient: true, inject: (*injury).cutStore},
	{Name: "store-away-for-one", Spared: Hot, Ambient: true, inject: (*injury).cutStoreForOne},
	{Name: "store-older-copy", inject: moveToOlderCopy},
	{Name: "store-and-broker-killed", Spared: Hot, inject: both((*injury).killStore, kill(1))},
	{Name: "store-and-broker-unplugged", Spared: Hot, inject: both((*injury).cutStore, (*injury).unplug)},
	{Name: "store-and-broker-killed-restart", Spared: Hot, inject: both((*injury).killStore, killAndRestartAnother)},
	{Name: "etcd-away", Spared: Everybody, Ambient: true, OfEtcd: true, inject: (*injury).cutEtcd},
	{Name: "etcd-away-for-one", Spared: Everybody, Ambient: true, inject: (*injury).cutEtcdForOne},
	{Name: "etcd-killed", Spared: Everybody, OfEtcd: true, inject: ownEtcd((*injury).killEtcd)},
	{Name: "etcd-paused", Spared: Everybody, OfEtcd: true, inject: ownEtcd((*injury).pauseEtcd)},
	{Name: "grow", Spared: Everybody, Grows: true, inject: (*injury).grow},
	{Name: "drain", Spared: Everybody, Grows: true, inject: (*injury).drain},
	{Name: "move", Spared: Everybody, inject: (*injury).move},
}

// injury is one fault while it lasts.
type injury struct {
	*World
	ctx  context.Context
	name string
	rng  *rand.Rand
	// order has the cluster's brokers as they are drawn; victim is the first.
	order  []int
	victim int
	cures  []func() error
}

// Inject begins the fault of that name; the seed decides whom it hits, and how hard. heal
// takes the cause away and repairs nothing. Call it also after an error.
// Some faults need the operator, who comes with the first Take.
func (w *World) Inject(ctx context.Context, name string, seed uint64) (heal func() error, err error) {
	in := &injury{World: w, ctx: ctx, name: name, rng: rand.New(rand.NewPCG(seed, 0)), order: slices.Clone(w.members)}
	in.rng.Shuffle(len(in.order), func(a, b int) { in.order[a], in.order[b] = in.order[b], in.order[a] })
	if w.injuries == 0 { // leaders are not home yet after the fault before: one without any is hardly missed
		first := max(0, slices.IndexFunc(in.order, w.pages.leads))
		in.order[0], in.order[first] = in.order[first], in.order[0]
	}
	in.victim = in.order[0]
	w.lastVictim = in.victim
	f, err := Named(name)
	if err != nil {
		return in.heal, err
	}
	if !f[0].Ambient {
		w.injuries++
		in.cure(func() error { w.injuries--; return nil })
	}
	return in.heal, f[0].inject(in)
}

// Named finds faults by their names; without any, it returns all.
func Named(names ...string) ([]Fault, error) {
	if len(names) == 0 {
		return Faults, nil
	}
	var known []string
	for _, f := range Faults {
		known = append(known, f.Name)
	}
	var found []Fault
	for _, name := range names {
		at := slices.Index(known, name)
		if at < 0 {
			return nil, fmt.Errorf("chaos: there is no fault %q: choose from %v", name, known)
		}
		found = append(found, Faults[at])
	}
	return found, nil
}

func (in *injury) heal() (err error) {
	for _, cure := range slices.Backward(in.cures) {
		err = errors.Join(err, cure())
	}
	in.cures = nil
	return err
}

func (in *injury) cure(f func() error) { in.cures = append(in.cures, f) }

func (in *injury) say(format string, args ...any) { in.Say(in.name+": "+format, args...) }

// Processes.

func (in *injury) end(broker int, how string, end func(*processes.Process) error) error {
	if in.ended(broker) {
		return fmt.Errorf("broker %d has ended by itself", broker+1)
	}
	in.say("broker %d gets %s", broker+1, how)
	process := in.Brokers[broker]
	in.cure(func() error {
		if in.Brokers[broker] != process { // it has been started since
			return nil
		}
		return in.RestartBroker(broker)
	})
	return end(process)
}

func kill(n int) func(*injury) error {
	return func(in *injury) (err error) {
		for _, b := range in.order[:min(n, len(in.order))] {
			err = errors.Join(err, in.end(b, "SIGKILL", (*processes.Process).Kill))
		}
		return err
	}
}

func (in *injury) stop() error { return in.end(in.victim, "SIGTERM", (*processes.Process).Stop) }

// startNoticed is how long a broker that cannot start may take to say why, and what to do.
const startNoticed = 8 * time.Second

// atStart has a broker that was stopped in good order, and has missed records, meet a fault when it starts.
func atStart(inject func(*injury) error) func(*injury) error {
	return func(in *injury) error {
		if err := in.stop(); err != nil {
			return err
		}
		if err := in.operator.writeBacklog(in.ctx); err != nil {
			return err
		}
		if err := inject(in); err != nil {
			return err
		}

		in.say("broker %d is started", in.victim+1)
		if err := in.RestartBroker(in.victim); err != nil {
			return err
		}
		for began := time.Now(); time.Since(began) < startNoticed && in.ctx.Err() == nil; pass(in.ctx, lookEvery) {
			if err := in.pages.checkStarted(in.ctx); err != nil {
				return err
			}
		}
		return nil
	}
}

// loseRack kills the brokers of the victim's rack, if the cluster says that it can do without any.
func loseRack(in *injury) error {
	for len(racks(in.World)) < founders {
		if err := in.grow(); err != nil {
			return err
		}
	}
	if err := in.AwaitSettled(in.ctx); err != nil {
		return err
	}

	said, err := in.operator.askStatus(in.ctx, in.victim)
	if err != nil || said.Health.grave() || said.moving() || slices.ContainsFunc(said.Findings, aboutRacks) {
		in.say("no rack is said to be dispensable: %s; error: %v", said.Health.What, err)
		return nil
	}

	name := in.settings[in.victim]["broker.rack"]
	in.say("rack %s is lost, after status has said %q", name, said.Health.What)
	for _, b := range racks(in.World)[name] {
		err = errors.Join(err, in.end(b, "SIGKILL", (*processes.Process).Kill))
	}
	if err != nil {
		return err
	}
	return in.operator.expectService(in.ctx, fmt.Sprintf("status has said %q, and without rack %s", said.Health.What, name))
}

// racks has the cluster's brokers by their racks.
func racks(w *World) map[string][]int {
	brokers := map[string][]int{}
	for _, b := range w.members {
		name := w.settings[b]["broker.rack"]
		brokers[name] = append(brokers[name], b)
	}
	return brokers
}

func pause(n int) func(*injury) error {
	return func(in *injury) (err error) {
		for _, b := range in.order[:min(n, len(in.order))] {
			in.say("broker %d gets SIGSTOP", b+1)
			in.cure(in.Brokers[b].Continue)
			err = errors.Join(err, in.Brokers[b].Pause())
		}
		return err
	}
}

func (in *injury) killStore() error {
	in.say("the store gets SIGKILL")
	in.cure(func() error { return in.RestartStore(in.ctx) })
	return in.Store.Kill()
}

func (in *injury) pauseStore() error {
	in.say("the store gets SIGSTOP")
	in.cure(in.Store.Continue)
	return in.Store.Pause()
}

// both is two faults at once, as when the store is on a broker's machine.
func both(first, second func(*injury) error) func(*injury) error {
	return func(in *injury) error { return errors.Join(first(in), second(in)) }
}

func killAndRestartAnother(in *injury) error {
	if err := kill(1)(in); err != nil {
		return err
	}
	other := in.order[1]
	in.say("broker %d gets SIGKILL, and is started again", other+1)
	return errors.Join(in.Brokers[other].Kill(), in.RestartBroker(other))
}

// ownEtcd is a fault of etcd's process. An embedded etcd has none, and is cut off instead.
func ownEtcd(inject func(*injury) error) func(*injury) error {
	return func(in *injury) error {
		if in.Etcd == nil {
			return in.cutEtcd()
		}
		return inject(in)
	}
}

func (in *injury) killEtcd() error {
	in.say("etcd gets SIGKILL")
	in.cure(func() error { return in.RestartEtcd(in.ctx) })
	return in.Etcd.Kill()
}

func (in *injury) pauseEtcd() error {
	in.say("etcd gets SIGSTOP")
	in.cure(in.Etcd.Continue)
	return in.Etcd.Pause()
}

// The network.

func (in *injury) apply(rules ...hosts.Rule) error {
	for _, r := range rules {
		undo := in.Net.Apply(r)
		in.cure(func() error { undo(); return nil })
	}
	return nil
}

func (in *injury) bothWays(r hosts.Rule) error {
	back := r
	back.From, back.To = r.To, r.From
	return in.apply(r, back)
}

func (in *injury) unplug() error {
	in.say("broker %d has no network", in.victim+1)
	all := append(in.hostsOf(in.order...), in.Net.Self, in.Net.Host("s3"), in.Net.Host("etcd"))
	return in.bothWays(hosts.Rule{From: in.hostsOf(in.victim), To: all, Loss: 1})
}

func (in *injury) isolate() error {
	in.say("broker %d is cut off from the other brokers, not from clients", in.victim+1)
	return in.bothWays(hosts.Rule{From: in.hostsOf(in.victim), To: in.hostsOf(in.order...), Loss: 1})
}

func (in *injury) cutLink() error {
	in.say("brokers %d and %d are cut off from each other", in.victim+1, in.order[1]+1)
	return in.bothWays(hosts.Rule{From: in.hostsOf(in.victim), To: in.hostsOf(in.order[1]), Loss: 1})
}

func outage(in *injury) error {
	in.say("all packets between the brokers are lost")
	return in.apply(hosts.Rule{From: in.hostsOf(in.order...), To: in.hostsOf(in.order...), Loss: 1})
}

// listening tells the ports of servers from those of outgoing connections. Without its
// packets of one direction TCP soon carries nothing in the other; a link that stays
// one-way is a firewall's work, which lets only one side connect.
func listening(port int) bool { return port < 32768 }

func (in *injury) mute() error {
	in.say("broker %d reaches no other broker, all reach it", in.victim+1)
	return in.apply(hosts.Rule{From: in.hostsOf(in.victim), To: in.hostsOf(in.order...), Port: listening, Loss: 1})
}

func (in *injury) deaf() error {
	in.say("no other broker reaches broker %d, it reaches all", in.victim+1)
	return in.apply(hosts.Rule{From: in.hostsOf(in.order...), To: in.hostsOf(in.victim), Port: listening, Loss: 1})
}

func (in *injury) unreachable() error {
	in.say("neither brokers nor clients reach broker %d, it reaches all", in.victim+1)
	return in.apply(hosts.Rule{From: append(in.hostsOf(in.order...), in.Net.Self), To: in.hostsOf(in.victim), Port: listening, Loss: 1})
}

func (in *injury) loseAnswers() error {
	in.say("no packet of broker %d reaches a client", in.victim+1)
	return in.apply(hosts.Rule{From: in.hostsOf(in.victim), To: []*hosts.Host{in.Net.Self}, Loss: 1})
}

func (in *injury) slowNetwork() error {
	delay := time.Duration(20+in.rng.IntN(80)) * time.Millisecond
	in.say("packets between broker %d and the others take %v, and 2 %% are lost", in.victim+1, delay)
	return in.bothWays(hosts.Rule{From: in.hostsOf(in.victim), To: in.hostsOf(in.order...), Delay: delay, Jitter: delay / 4, Loss: 0.02})
}

// smallPackets is jumbo frames, and one switch port without them. It spares etcd, whose leader
// would keep its place by heartbeats alone.
func smallPackets(in *injury) error {
	const ethernetMTU = 1500
	in.say("replication between broker %d and the others passes no packet above %d bytes", in.victim+1, ethernetMTU)
	etcd := in.EtcdPorts()
	replication := func(port int) bool { return listening(port) && !slices.Contains(etcd, port) }
	return in.bothWays(hosts.Rule{From: in.hostsOf(in.victim), To: in.hostsOf(in.order...), Port: replication, MaxSize: ethernetMTU})
}

func slowLink(in *injury) error {
	rate := (500 + in.rng.IntN(1000)) * 1000
	in.say("the link to broker %d carries %d kB a second", in.victim+1, rate/1000)
	return in.apply(hosts.Rule{From: in.hostsOf(in.order...), To: in.hostsOf(in.victim), Rate: rate})
}

func (in *injury) slowStore() error {
	delay := time.Duration(200+in.rng.IntN(600)) * time.Millisecond
	in.say("packets to the store take %v", delay)
	return in.apply(hosts.Rule{From: in.hostsOf(in.order...), To: []*hosts.Host{in.Net.Host("s3")}, Delay: delay})
}

func (in *injury) cutStore() error {
	in.say("no packet reaches the store")
	return in.apply(hosts.Rule{From: in.hostsOf(in.order...), To: []*hosts.Host{in.Net.Host("s3")}, Loss: 1})
}

func (in *injury) cutStoreForOne() error {
	in.say("no packet of broker %d reaches the store", in.victim+1)
	return in.apply(hosts.Rule{From: in.hostsOf(in.victim), To: []*hosts.Host{in.Net.Host("s3")}, Loss: 1})
}

func (in *injury) cutEtcd() error {
	in.say("no packet reaches etcd")
	return in.apply(in.toEtcd(in.order...))
}

func (in *injury) cutEtcdForOne() error {
	in.say("broker %d is cut off from etcd", in.victim+1)
	return in.bothWays(in.toEtcd(in.victim))
}

// toEtcd drops what these brokers send to etcd, embedded or not.
func (in *injury) toEtcd(from ...int) hosts.Rule {
	ports := in.EtcdPorts()
	return hosts.Rule{
		From: in.hostsOf(from...), To: append(in.hostsOf(in.order...), in.Net.Host("etcd")),
		Port: func(port int) bool { return slices.Contains(ports, port) }, Loss: 1,
	}
}

// Disks.

func disk(does string, f hosts.DiskFault) func(*injury) error {
	return func(in *injury) error {
		in.say("the disk of broker %d %s", in.victim+1, does)
		d := &in.host(in.victim).Disk
		before := d.Hits()
		d.Set(f)
		in.cure(func() error { d.Set(hosts.DiskFault{}); return nil })
		if in.victim >= founders { // it may have nothing to write
			return nil
		}
		return await(in.ctx, "the broker meets the fault", func() error { return more(d.Hits(), before) })
	}
}

// fillDisk also refuses to overwrite, as file systems do that copy on write: else a log
// that recycles its files might not notice.
func (in *injury) fillDisk() error {
	in.cure(in.volume(in.victim).Free)
	return errors.Join(in.volume(in.victim).Fill(), disk("is full", hosts.DiskFault{Of: hosts.Writes, Err: unix.ENOSPC})(in))
}

// Clocks.

func clock(unit time.Duration) func(*injury) error {
	return func(in *injury) error {
		by, pid := unit*time.Duration(2+in.rng.IntN(47)), in.Brokers[in.victim].PID()
		in.say("the clock of broker %d jumps by %v, and back afterwards", in.victim+1, by)
		in.cure(func() error { return hosts.ShiftClock(pid, 0) })
		if err := hosts.ShiftClock(pid, by); err != nil {
			return err
		}
		resp, err := (&http.Client{Timeout: patience, Transport: in.pages.client.Transport}).Head(in.HTTP(in.victim) + "/healthz")
		if err != nil {
			return err
		}
		if told, err := http.ParseTime(resp.Header.Get("Date")); err != nil || time.Until(told).Round(time.Hour) != by {
			return errors.Join(fmt.Errorf("the broker's clock says %v", told), err)
		}
		return resp.Body.Close()
	}
}

// more is nil if a count has risen.
func more[N int64 | float64](now, before N) error {
	if now <= before {
		return fmt.Errorf("expected more than %v, found %v", before, now)
	}
	return nil
}

package group

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// runMigration lets members of both protocols come and go, and tells which rule
// was broken. It also counts the changes of the group's protocol.
func runMigration(seed uint64, steps int, bugs Bugs) (w *world, ups, downs int, err error) {
	w = newWorld(rand.New(rand.NewPCG(seed, 848)), bugs)
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("panic: %v", r)
		}
	}()
	w.o.InitialRebalanceDelay = int64(w.rnd.IntN(2)) * 500
	w.pace(w.anyPace())
	cooperative := w.rnd.IntN(2) == 0
	was := byte(0)
	for i := range steps {
		w.chaosMigration(i, cooperative)
		if i == steps-1 && seed%4 == 0 {
			w.log("x-1 is deleted unseen")
			w.lose("x-1")
		}
		now := byte(0)
		if g := w.c.group("g"); g != nil && g.consumer != nil {
			now = 'n'
		} else if g != nil && g.classic != nil && len(g.classic.members) > 0 {
			now = 'c'
		}
		if was == 'c' && now == 'n' {
			ups++
		} else if was == 'n' && now == 'c' {
			downs++
		}
		was = now
		if err = w.checkMigration(); err != nil {
			return w, ups, downs, fmt.Errorf("step %d: %w", i, err)
		}
	}
	return w, ups, downs, w.settleMigration()
}

func (w *world) aliveClassics() []*classicClient {
	return slices.DeleteFunc(slices.Clone(w.classics), func(cl *classicClient) bool { return cl.gone })
}

func (w *world) chaosMigration(i int, cooperative bool) {
	var old *classicClient
	if a := w.aliveClassics(); len(a) > 0 {
		old = a[w.rnd.IntN(len(a))]
	}
	cl := w.any()
	if w.whole != nil && w.now > w.behindAt+15_000 {
		w.catchUp() // no view is waited for for ever
	}
	switch n := w.rnd.IntN(100); {
	case i%40 == 0 && w.whole == nil:
		w.log("the view is behind")
		w.fallBehind([]string{"a", "b", "x-1"}[w.rnd.IntN(3)])
	case i%40 == 10:
		w.catchUp()
	case n < 5 && len(w.aliveClassics()) < 4:
		c := w.joinClassic(fmt.Sprintf("o%d", i), cooperative)
		c.names, _, _ = w.subscription()
		if w.rnd.IntN(3) == 0 {
			id := fmt.Sprintf("i%d", w.rnd.IntN(3))
			for _, o := range w.aliveClassics() {
				if o.instance != nil && *o.instance == id {
					c.names = o.names // as restart says
					if o.told != nil {
						c.names = o.told
					}
				}
			}
			c.instance = &id
		}
	case n < 8 && len(w.alive()) < 3:
		w.newClient(i)
	case n < 9:
		w.fail()
	case n < 36:
		w.write(1 + w.rnd.IntN(4))
	case n < 46:
		w.pass(int64(w.rnd.IntN(4000)))
	case n < 47:
		w.pass(int64(w.rnd.IntN(40_000)))
	case n < 50 && cl != nil:
		w.end(cl, i)
	case n < 52 && old != nil:
		if old.instance != nil && w.rnd.IntN(3) > 0 {
			old.restart(fmt.Sprintf("r%d", i))
		} else if w.rnd.IntN(3) == 0 || old.id == "" {
			old.crash()
		} else {
			old.leave()
		}
	case n < 54 && old != nil && (old.instance == nil || old.id != ""):
		old.names, _, _ = w.subscription()
		old.phase = toJoin
	case n < 56 && cl != nil:
		cl.names, cl.regex, cl.tell = w.subscription()
	case n < 62 && cl != nil:
		cl.give()
	case n < 72 && cl != nil:
		if !cl.wait {
			cl.beat(w.rnd.IntN(10) == 0)
		}
	case old != nil && !old.wait:
		old.act(w.rnd.IntN(15) == 0)
	}
}

// accepted tells whether the coordinator would take a commit.
func (w *world) accepted(id string, epoch int32, p partition) bool {
	g := w.c.group("g")
	switch {
	case g == nil || id == "":
		return false
	case g.consumer != nil:
		defer w.c.forCommit(g.consumer)()
		check, err := g.consumer.checkCommit(id, nil, epoch, 9)
		topic, _ := w.remembered(func(t Topic) bool { return t.ID == p.topic })
		return err == nil && (check == nil || check(topic.Name, p.topic, p.index) == nil)
	case g.classic != nil:
		m, err := g.classic.check(id, nil)
		return err == nil && m != nil && g.classic.generation == epoch && g.classic.state != stateCompleting
	}
	return false
}

// checkMigration: of all who believe to own a partition, one at most can commit.
func (w *world) checkMigration() error {
	for _, cl := range w.clients {
		if cl.failure != nil {
			return cl.failure
		}
	}
	if err := w.checkOwners(); err != nil {
		return err
	}
	if err := w.checkClassicBeliefs(); err != nil {
		return err
	}
	owner := make(map[partition]string)
	claim := func(name, id string, epoch int32, p partition, holds bool) error {
		if !w.accepted(id, epoch, p) {
			return nil
		}
		if o := owner[p]; o != "" {
			return fmt.Errorf("%s and %s own partition %d of %x, and both may commit", o, name, p.index, p.topic[:2])
		}
		if holds {
			owner[p] = name
		}
		return nil
	}
	for _, cl := range w.alive() {
		for p := range cl.owns {
			if err := claim(cl.name, cl.id, cl.epoch, p, true); err != nil {
				return err
			}
		}
	}
	// Between a join and the sync a client commits nothing. A consumer group refuses it what
	// others hold all the same; of a classic group no coordinator knows who holds what.
	for _, stable := range []bool{true, false} {
		for _, cl := range w.aliveClassics() {
			if g := w.c.group("g"); cl.stable != stable || !stable && g != nil && g.classic != nil {
				continue
			}
			for p := range cl.owns {
				if err := claim(cl.name, cl.id, cl.generation, p, stable); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// settleMigration lets all be quiet, and demands that everyone has a share.
func (w *world) settleMigration() error {
	w.log("quiet from here on")
	w.catchUp()
	for range 60 {
		w.pass(3000)
		w.write(len(w.flying))
		for _, cl := range w.alive() {
			cl.give()
			cl.stuck = true
			if !cl.wait {
				cl.beat(false)
			}
			w.write(len(w.flying))
		}
		w.rebalanceIfUnwatched()
		for _, cl := range w.aliveClassics() {
			for range 2 {
				if !cl.wait {
					cl.act(false)
				}
				w.write(len(w.flying))
			}
		}
		if err := w.checkMigration(); err != nil {
			return err
		}
	}
	return w.settledMigration()
}

// rebalanceIfUnwatched starts a rebalance if a topic was deleted and no client of a classic group watches the topics.
// That is the leader's job. But before version 9 of JoinGroup, a static leader that restarts is not told that it leads
// (KIP-814). In Kafka too, its group then keeps the old assignment until something else causes a rebalance.
func (w *world) rebalanceIfUnwatched() {
	g := w.c.group("g")
	if w.lost.Name == "" || g == nil || g.classic == nil {
		return
	}

	for _, cl := range w.aliveClassics() {
		if cl.id == g.classic.leader && !cl.leader && cl.phase == toBeat {
			cl.phase = toJoin
		}
	}
}

// checkClassicBeliefs: what a member of the classic protocol has by its last
// assignment is its own for the coordinator, while it is in its generation.
func (w *world) checkClassicBeliefs() error {
	g := w.group()
	if g == nil {
		return nil
	}
	for _, cl := range w.aliveClassics() {
		m := g.members[cl.id]
		if m == nil || m.epoch != cl.generation || cl.phase != toBeat {
			continue
		}
		for p := range cl.owns {
			if t, ok := w.topics.TopicByID(p.topic); ok && p.index < t.Partitions && g.owner[p] != m {
				return fmt.Errorf("%s has partition %d of %x, and the coordinator does not know it", cl.name, p.index, p.topic[:2])
			}
		}
	}
	return nil
}

func (w *world) settledMigration() error {
	if len(w.alive())+len(w.aliveClassics()) == 0 {
		return nil
	}
	g := w.c.group("g")
	if (g.consumer != nil) != (len(w.alive()) > 0) {
		return fmt.Errorf("%d consumers, %d classic ones, and the group is of the wrong protocol", len(w.alive()), len(w.aliveClassics()))
	}
	if g.consumer != nil && g.consumer.stateName() != "Stable" || g.classic != nil && g.classic.state != stateStable {
		return fmt.Errorf("the group is not stable")
	}
	owned := make(map[partition]string)
	subscribed := make(map[string]bool)
	one := func(name string, owns map[partition]bool) error {
		for p := range owns {
			if owned[p] != "" {
				return fmt.Errorf("%s and %s own partition %d of %x", name, owned[p], p.index, p.topic[:2])
			}
			owned[p] = name
		}
		return nil
	}
	for _, cl := range w.alive() {
		if err := one(cl.name, cl.owns); err != nil {
			return err
		}
	}
	for _, cl := range w.aliveClassics() {
		if cl.phase != toBeat {
			return fmt.Errorf("%s has not come to rest", cl.name)
		}
		if err := one(cl.name, cl.owns); err != nil {
			return err
		}
		if w.lost.Name != "" && cl.owns[partition{w.lost.ID, 0}] {
			return fmt.Errorf("%s still has a topic that was deleted", cl.name)
		}
		for _, n := range cl.names {
			subscribed[n] = true
		}
	}
	for name, t := range w.topics.byName {
		if !subscribed[name] && (g.consumer == nil || !g.consumer.isSubscribed(name)) {
			continue
		}
		for i := range t.Partitions {
			if owned[partition{t.ID, i}] == "" {
				return fmt.Errorf("nobody owns partition %d of %s", i, name)
			}
		}
	}
	return nil
}

func TestRandomMigration(t *testing.T) {
	seed, n := consumerSeeds()
	ups, downs := 0, 0
	for s := seed; s < seed+n; s++ {
		w, u, d, err := runMigration(s, 500, Bugs{})
		if err != nil {
			t.Fatalf("-consumer.seed %d: %v\n%s", s, err, strings.Join(w.trace[max(0, len(w.trace)-80):], "\n"))
		}
		ups, downs = ups+u, downs+d
	}
	t.Logf("%d upgrades, %d downgrades", ups, downs)
	if n > 1 && (ups == 0 || downs == 0) {
		t.Fatal("no migration happened")
	}
}

// TestRareMigrations has worlds of which there is one in ten thousand.
func TestRareMigrations(t *testing.T) {
	for what, seed := range map[string]uint64{
		"a topic is back in view, and an expression has not seen it yet": 1797553055357895765,
		"two name a partition of a topic that the view lacks":            1797555300626525528,
		"a topic is deleted while the static leader restarts":            1799514950790147620,
		"one commits what another has of a topic that the view lacks":    1799515772601299567,
	} {
		if _, _, _, err := runMigration(seed, 500, Bugs{}); err != nil {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestPlantedMigrationBugs: the random test finds each of these.
func TestPlantedMigrationBugs(t *testing.T) {
	for name, bugs := range map[string]ConsumerBugs{
		"commit others":    {CommitOthers: true},
		"lend upgraded":    {LendUpgraded: true},
		"sleep after last": {SleepAfterLast: true},
		"revoke unasked":   {RevokeUnasked: true},
		"assign owned":     {AssignOwned: true},
	} {
		t.Run(name, func(t *testing.T) {
			for s := uint64(1); s <= 300; s++ {
				if _, _, _, err := runMigration(s, 500, Bugs{ConsumerBugs: bugs}); err != nil {
					t.Logf("seed %d: %v", s, err)
					return
				}
			}
			t.Fatal("not found within 300 seeds")
		})
	}
}

//go:build differential

package differential

import (
	"cmp"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/localstack/ports"
)

// rulesLast is after how many steps all ACLs are replaced.
const rulesLast = 40

// TestDifferentialWithACLs is TestDifferential with an authorizer on both sides. With every
// third seed, what no ACL is about is open to all.
func TestDifferentialWithACLs(t *testing.T) {
	seed, steps := number(t, "SEED", uint64(time.Now().UnixNano()%1_000_000)), number(t, "STEPS", 2000)
	t.Logf("DIFFERENTIAL_SEED=%d DIFFERENTIAL_STEPS=%d", seed, steps)
	port, err := ports.Take(2)
	if err != nil {
		t.Fatal(err)
	}
	open := seed%3 == 0
	r := newRun(t, prefixFor('a', seed), startKafka(t, Guard{port, open}), startThermocline(t, Guard{port + 1, open}))
	addUsers(t, r.kafka)
	addUsers(t, r.thermocline)
	rng := rand.New(rand.NewPCG(seed, 0))
	r.play(steps, func(n uint64) {
		from, user := makers, []string{"", "ann", "ann", "bob", "bob", "eve"}[rng.IntN(6)]
		if at := int(n % rulesLast); at < len(newRules) {
			from, user = newRules[at:at+1], ""
		} else if rng.IntN(8) == 0 {
			from = accessMakers
		}
		step := drawStep(from, seed, n, &r.world)
		step.User = user
		r.step(step, n)
		if key := step.Request(r.kafka).Key(); key == 30 || key == 31 { // until they are in force
			r.step(Step{Reads: true, Request: func(*Side) kmsg.Request { return describeACLs(everyACL) }}, n)
			<-time.After(readPause)
		}
	})
}

// addUsers gives them their passwords. Kafka's PLAIN has them from its file, but is to list the same.
func addUsers(t *testing.T, s *Side) {
	adm, err := kadm.NewOptClient(kgo.SeedBrokers(s.Addr))
	if err != nil {
		t.Fatal(err)
	}
	defer adm.Close()
	for name := range users {
		done, err := adm.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{{User: name, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: password}})
		if err = cmp.Or(err, done.Error()); err != nil {
			t.Fatalf("%s: user %s: %v", s.Name, name, err)
		}
	}
}

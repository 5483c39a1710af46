package survey

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// An operator may restart such a broker with new keys in spite of the no, if it has no other reason.
func TestANoForTheOnlyBrokerWithoutTheStoreNamesAllOtherReasons(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := trio{refused: link{from: 2, to: 3}}
		station := w.start(t)
		station.o.TryWrite = func(context.Context) error { return errors.New("denied") }

		reasons := []string{"store is failing for broker 1", "broker 2 does not reach broker 3"}
		if verdict, _ := station.MayStop(1); verdict.OK || !slices.EqualFunc(verdict.Reasons, reasons, strings.Contains) {
			t.Errorf("expected the reasons %q, found %+v", reasons, verdict)
		}
	})
}

func TestABrokerThatIsNotReadyHasKeysToLoseToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		station := new(trio).start(t)
		report := station.o.Report()
		report.Reasons = []string{"it is catching up"}
		station.o.Report = func() Report { return report }
		station.o.Start.Reloads = append(station.o.Start.Reloads, func(context.Context) error { return errors.New("no keys") })

		if verdict, _ := station.MayStop(1); verdict.OK || !slices.EqualFunc(verdict.Reasons, []string{"no keys"}, strings.Contains) {
			t.Errorf("expected a no for its keys, found %+v", verdict)
		}
	})
}

func TestHalfOfTheReplicasAreTooFewForAStop(t *testing.T) {
	for _, follows := range []bool{true, false} {
		replicas := []Replica{{Broker: 1, Follows: true}, {Broker: 2, Follows: true}, {Broker: 3, Follows: true}, {Broker: 4, Follows: follows}}
		c := &Cluster{Brokers: []Broker{{ID: 1}}, Shards: []Shard{{ID: 7, Replicas: replicas}}}

		if verdict, _ := c.MayStop(1); verdict.OK != follows {
			t.Errorf("the fourth replica is in sync: %v; expected a yes only then, found %+v", follows, verdict)
		}
	}
}

// Brokers mostly share a role, and lose it together.
func TestEachBrokerWithoutTheStoreMayNeedARestart(t *testing.T) {
	var c Cluster
	c.Store.FailsFor = append(c.Store.FailsFor, 1, 2)

	if !c.mayNeedRestart(1) || !c.mayNeedRestart(2) || c.mayNeedRestart(3) {
		t.Error("expected all checks for brokers 1 and 2, and only for them")
	}
}

func TestAFaultThatOnlyTheSecondSurveyFindsHidesNoOtherReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		station := new(trio).start(t)
		station.o.Start.Reloads = append(station.o.Start.Reloads, func(context.Context) error { return errors.New("no keys") })

		// The first survey finds a follower behind. The second finds it caught up, and the certificates refused.
		later, began := station.o.Report(), time.Now()
		first := Report{Led: slices.Clone(later.Led)}
		first.Led[0].Replicas = slices.Clone(first.Led[0].Replicas)
		first.Led[0].Replicas[1] = Replica{Broker: 2, Follows: true, Match: 1, Behind: 1}
		later.Remarks = []string{"the previous certificates stay in use"}
		station.o.Report = func() Report {
			if time.Since(began) < catchUpWithin {
				return first
			}
			return later
		}

		reasons := []string{"refused the certificates", "no keys"}
		if verdict, _ := station.MayStop(1); !slices.EqualFunc(verdict.Reasons, reasons, strings.Contains) {
			t.Errorf("expected the reasons %q, found %+v", reasons, verdict)
		}
	})
}

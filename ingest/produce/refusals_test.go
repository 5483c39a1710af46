package produce

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/partition"
)

func TestARefusedFirstBatchIsNotOvertakenWhileItsClientMayWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r refusals
		state := partition.NewSet(partition.Options{Shard: 1})
		first, second := sequence{number: 0}, sequence{number: 1}

		for attempt := range 5 {
			r.note(first, kerr.NotEnoughReplicas)
			<-time.After(2 * time.Minute)

			err := r.check(second, state, partition.Key{})
			if err == nil {
				t.Fatalf("attempt %d: the second batch has passed", attempt)
			}
			r.note(second, err)
		}

		<-time.After(unheardRefusalAge)
		if err := r.check(second, state, partition.Key{}); err != nil {
			t.Errorf("expected that the refusal has ended, found %v", err)
		}
	})
}

func TestAClientThatGivesABatchUpGoesOnInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r refusals
		state := partition.NewSet(partition.Options{Shard: 1})
		expect := func(passes bool, numbers ...int32) {
			t.Helper()
			for _, number := range numbers {
				if err := r.check(sequence{number: number}, state, partition.Key{}); (err == nil) != passes {
					t.Errorf("batch %d: expected that it passes: %v, found %v", number, passes, err)
				}
			}
		}

		r.note(sequence{number: 0}, kerr.NotEnoughReplicas)
		expect(false, 1, 2, 1)

		<-time.After(refusalAge)
		expect(false, 2, 3)
		expect(true, 1, 2, 3)
	})
}

package partition

import "testing"

// sent is a batch of one record from a client, and the error that it must get.
type sent struct {
	producer int64
	epoch    int16
	sequence int32
	expected error
}

func (d *driver) sendAll(k Key, batches ...sent) {
	d.t.Helper()
	for _, b := range batches {
		_, err := d.do(&Produce{Key: k, Batch: from(b.producer, b.epoch, b.sequence, 1), Pipelined: true})
		wantErr(d.t, err, b.expected)
	}
}

// handovers give a partition to another leader, which they return.
var handovers = map[string]func(*driver, Key) *driver{
	"election": func(d *driver, _ Key) *driver {
		d.term++
		return d
	},
	"move": func(from *driver, k Key) *driver {
		to := newDriver(from.t, Options{Shard: 8})
		from.must(&Freeze{To: 8, Keys: []Key{k}})
		from.tier()
		parcel, err := MovesOf(from.s).Parcel(Transfer{8, 1})
		wantErr(from.t, err, nil)
		to.must(&Adopt{Transfer{7, 1}, parcel})
		to.must(&Conclude{Transfer{7, 1}, true})
		return to
	},
}

func TestANewLeaderLetsAnEarlierBatchComeFirst(t *testing.T) {
	const known, unknown = 5, 6
	stories := map[string][]sent{
		"a new producer": {{unknown, 0, 1, ErrOvertakes}, {unknown, 0, 0, nil}, {unknown, 0, 1, nil}},
		"a forgotten producer": {
			{unknown, 0, 101, ErrOvertakes}, {unknown, 0, 100, ErrOvertakes}, {unknown, 0, 100, nil}, {unknown, 0, 101, nil},
		},
		"a known producer":         {{known, 1, 2, ErrOvertakes}, {known, 1, 1, nil}, {known, 1, 2, nil}},
		"behind another producer":  {{unknown, 0, 0, nil}, {known, 1, 2, ErrOvertakes}},
		"a new epoch":              {{known, 2, 1, ErrOvertakes}, {known, 2, 0, nil}, {known, 2, 1, nil}},
		"the gap of another epoch": {{unknown, 0, 1, ErrOvertakes}, {unknown, 1, 1, ErrOvertakes}},
		"an old epoch":             {{known, 0, 9, ErrFencedProducer}},
		"a duplicate":              {{known, 1, 0, nil}},
		"a real gap":               {{known, 1, 2, ErrOvertakes}, {known, 1, 2, ErrOutOfOrderSequence}},
		"a gap at this leader":     {{known, 1, 1, nil}, {known, 1, 3, ErrOutOfOrderSequence}},
	}

	for how, handOver := range handovers {
		for name, batches := range stories {
			t.Run(how+"/"+name, func(t *testing.T) {
				d, k := newDriver(t, Options{}), key(1, 0)
				d.create(k)
				d.sendAll(k, sent{known, 1, 0, nil})

				handOver(d, k).sendAll(k, batches...)
			})
		}
	}
}

// The earlier batch may have gone to the leader of a deleted topic, or been refused for its size.
func TestAPartitionsFirstLeaderLetsAnEarlierBatchComeFirst(t *testing.T) {
	d, k := newDriver(t, Options{}), key(1, 0)
	d.create(k)
	d.sendAll(k, sent{5, 0, 1, ErrOvertakes}, sent{5, 0, 0, nil}, sent{5, 0, 1, nil})

	d.pass(ProducerExpiryMilli + 1)
	d.sendAll(k, sent{5, 0, 2, ErrOvertakes}, sent{5, 0, 2, nil})
	want(t, "refusals that are remembered", len(d.s.proposed.refusedGaps), 0)
}

func TestARefusalOfAnEarlierTermDoesNotCount(t *testing.T) {
	d, k := newDriver(t, Options{}), key(1, 0)
	d.create(k)
	for range 2 {
		d.term++
		d.sendAll(k, sent{5, 0, 1, ErrOvertakes})
	}
}

// With one retry and a record a minute, each batch would lose one attempt to a closed connection, and one to its gap.
func TestAGapIsNotRefusedAgainBehindABatchThatWasGivenUp(t *testing.T) {
	d, k := newDriver(t, Options{}), key(1, 0)
	d.create(k)
	d.sendAll(k, sent{5, 0, 7, ErrOvertakes}, sent{5, 0, 8, ErrOvertakes}, sent{6, 0, 8, ErrOvertakes})

	d.pass(givenUpMilli)
	d.sendAll(k, sent{5, 0, 9, nil}, sent{6, 0, 7, ErrOvertakes})
}

package partition

import (
	"testing"

	"thermocline/wal/batch"
)

// The shard's own clock leaves out most of a long silence.
func TestAnUploadedDuplicateGetsATimeOfTheBrokersClock(t *testing.T) {
	d, k := newDriver(t, Options{Shard: 7}), key(1, 0)
	d.create(k)
	d.time += 10 * clockStep

	send := func() *Produce {
		b, info, err := batch.Gate(from(5, 0, 0, 1), &batch.GateOptions{Codec: batch.CodecProducer, LogAppendTime: true, NowUnixMilli: d.time})
		wantErr(t, err, nil)

		c := &Produce{Key: k, Batch: b, Info: info}
		d.must(c)
		return c
	}

	before := d.time
	send()
	after := d.time
	d.tier()
	d.time += 1000

	if told := send().Info.MaxTimestamp; told < before || told > after {
		t.Errorf("expected a time from %d to %d, found %d", before, after, told)
	}
}

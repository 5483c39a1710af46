package survey

import (
	"testing"
	"time"
)

func TestAFewLongWaitsAreNotHiddenByManyShortOnes(t *testing.T) {
	const millisecond, eightSeconds, minute = 10, 24, 27
	var p pulse
	var counted Counters

	counted.Acks[minute] = 1
	p.take(time.Unix(0, 0), counted)
	counted.Acks[millisecond], counted.Acks[eightSeconds] = 1000, 1
	p.take(time.Unix(2, 0), counted)

	traffic := p.traffic()
	b := Broker{ID: 1, Flow: traffic.Now, longestAck: traffic.LongestAck}
	if found, want := b.slowAcksInWords(), "some producers wait 8 s or more for broker 1"; found != want {
		t.Errorf("expected %q, found %q", want, found)
	}

	b.longestAck = 2.1
	if found := b.slowAcksInWords(); found != "" {
		t.Errorf("expected no word of one election's wait, found %q", found)
	}
}

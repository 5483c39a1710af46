package survey

import (
	"strings"
	"testing"
	"time"

	"thermocline/metadata"
)

func TestALastingUnevenLoadIsNoticed(t *testing.T) {
	const megabyte = 1_000_000
	steady := func(rate int64) func(time.Duration) int64 { return func(time.Duration) int64 { return rate } }
	burst := func(at time.Duration) int64 {
		if at > 16*time.Minute {
			return 100 * megabyte
		}
		return megabyte
	}

	for name, x := range map[string]struct {
		first  func(time.Duration) int64 // bytes a second
		others int64
		runs   time.Duration
		says   string
	}{
		"half as much again":     {steady(21 * megabyte / 10), megabyte, 16 * time.Minute, "Broker 1 has taken 1.5 times the mean"},
		"for hours":              {steady(megabyte), 0, 3 * time.Hour, "Broker 1 has taken 3.0 times the mean"},
		"a little less":          {steady(19 * megabyte / 10), megabyte, time.Hour, ""},
		"not yet for long":       {steady(9 * megabyte), megabyte, 14 * time.Minute, ""},
		"a burst":                {burst, megabyte, 20 * time.Minute, ""},
		"hardly any load at all": {steady(1000), 0, time.Hour, ""},
	} {
		var c Cluster
		for i, rate := range []func(time.Duration) int64{x.first, steady(x.others), steady(x.others)} {
			var p pulse
			var counters Counters
			for at := time.Duration(0); at <= x.runs; at += beat {
				p.take(time.Time{}.Add(at), counters)
				counters.BytesIn += rate(at) * int64(beat/time.Second)
			}
			c.Brokers = append(c.Brokers, Broker{ID: metadata.BrokerID(i + 1), loads: p.traffic().Loads})
		}
		c.Brokers = append(c.Brokers, Broker{ID: 9, Reader: true})

		c.judgeLoads()
		said := ""
		for _, f := range c.Findings {
			said += f.What + " " + f.Do
		}
		if !strings.HasPrefix(said, x.says) || strings.Contains(said, "cluster balance") != (x.says != "") {
			t.Errorf("%s: expected %q, found %q", name, x.says, said)
		}
	}
}

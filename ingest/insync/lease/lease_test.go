package lease

import (
	"maps"
	"os"
	"path/filepath"
	"testing"
)

func TestNext(t *testing.T) {
	const now = 100_000
	held, expired, renewed := Lease{Until: now + 1000}, Lease{Until: now - 1}, Lease{Until: now + Duration.Milliseconds()}
	lost := func(l Lease) Lease { return Lease{l.Until, true} }
	self, leader := Response{Term: 5}, Response{5, Complete}
	for name, x := range map[string]struct {
		before, after Lease
		poll          Poll
	}{
		"a leader and a majority":             {expired, renewed, Poll{Responses: []Response{self, leader}, Silent: 1}},
		"a leader that is deposed":            {expired, expired, Poll{Responses: []Response{self, leader, {Term: 6}}}},
		"it leads, and nobody confirms that":  {held, held, Poll{Responses: []Response{leader}, Silent: 2}},
		"an election":                         {held, renewed, Poll{Responses: []Response{self, self}, Refused: 1, Store: true}},
		"a leader that is leaving it out":     {held, held, Poll{Responses: []Response{self, self, {5, Denied}}}},
		"both others are down":                {held, lost(renewed), Poll{Responses: []Response{self}, Refused: 2, Store: true}},
		"the same without the store":          {held, held, Poll{Responses: []Response{self}, Refused: 2}},
		"the same after a pause":              {expired, expired, Poll{Responses: []Response{self}, Refused: 2, Store: true}},
		"the same after the clock went back":  {Lease{Until: 2 * now}, Lease{Until: 2 * now}, Poll{Responses: []Response{self}, Refused: 2, Store: true}},
		"one is down, one silent":             {held, held, Poll{Responses: []Response{self}, Refused: 1, Silent: 1, Store: true}},
		"those that were down are turned off": {lost(expired), lost(expired), Poll{Responses: []Response{self}, Silent: 2}},
		"one of them is back":                 {lost(expired), expired, Poll{Responses: []Response{self, self}, Refused: 1, Store: true}},
	} {
		x.poll.Start, x.poll.End, x.poll.Voters = now, now+10, 3
		if after := x.before.Next(x.poll, Duration); after != x.after {
			t.Errorf("%s: expected %+v, found %+v", name, x.after, after)
		}
	}
}

func TestFile(t *testing.T) {
	dir := t.TempDir()
	for _, table := range []Table{{1: {Until: 7}, 2: {Until: 9}}, {3: {Until: 0x0102, Lost: true}}} {
		if err := table.Save(dir, true); err != nil || !maps.Equal(Load(dir), table) {
			t.Fatalf("saved %v (%v), loaded %v", table, err, Load(dir))
		}
	}
	path := filepath.Join(dir, fileName)
	b, _ := os.ReadFile(path)
	if want := "\x01\x03\x00\x00\x00\x02\x01\x00\x00\x00\x00\x00\x00\x01"; string(b[:len(b)-checksumLen]) != want {
		t.Errorf("the format has changed: expected %q, found %q", want, b)
	}
	for i := range b {
		damaged := append([]byte(nil), b...)
		damaged[i] ^= 1
		for _, content := range [][]byte{damaged, b[:i]} {
			if err := os.WriteFile(path, content, 0o600); err != nil || len(Load(dir)) > 0 {
				t.Errorf("%q gives %v (%v)", content, Load(dir), err)
			}
		}
	}
}

package shard

import (
	"errors"
	"testing"
	"time"
)

func TestAdmission(t *testing.T) {
	for name, c := range map[string]struct {
		worst                   int
		volumesFull             bool
		unacknowledged          int
		client, control, system error
	}{
		"nearly full":         {worst: fullAt - 1, unacknowledged: unacknowledgedMax - 1},
		"budget used up":      {worst: fullAt, client: ErrLogFull, control: ErrLogFull},
		"volumes full":        {volumesFull: true, client: ErrLogFull},
		"in-sync set stalled": {unacknowledged: unacknowledgedMax, client: ErrBusy, control: ErrBusy, system: ErrBusy},
	} {
		a := admission{budget: defaultBudget, stats: &Stats{}}
		for class, want := range map[Class]error{ClassClient: c.client, ClassControl: c.control, ClassSystem: c.system} {
			p := &Proposal{Class: class, Acks: AcksAll}
			a.tick(c.worst, c.volumesFull, c.unacknowledged)
			if err := a.refusal(p); !errors.Is(err, want) {
				t.Errorf("%s, class %d: expected %v, found %v", name, class, want, err)
			}
			a.tick(0, false, 0)
			if err := a.refusal(p); err != nil {
				t.Errorf("%s, class %d: that is over, found %v", name, class, err)
			}
		}
	}
}

func TestPausedClientsWaitAndTheSystemDoesNot(t *testing.T) {
	withPulse(t, 1, func(p *pulsed) {
		leader := p.leaders[0]
		resume := leader.PauseClients()
		<-time.After(3 * DefaultTick)

		began := time.Now()
		if _, err := DoOne(p.t.Context(), leader, ClassSystem, 32, put(1)); err != nil || time.Since(began) > 0 {
			t.Errorf("expected the system's command to pass at once, found %v after %v", err, time.Since(began))
		}

		time.AfterFunc(3*time.Second, resume)
		p.write(leader)
		if took := time.Since(began); took < 3*time.Second || took > 3*time.Second+2*DefaultTick {
			t.Errorf("expected the client's command to wait for 3 s, found %v", took)
		}
	})
}

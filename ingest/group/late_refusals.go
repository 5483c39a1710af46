package group

import "github.com/twmb/franz-go/pkg/kerr"

// lateRefusals holds refusals of calls that clients repeat at once, without a pause of
// their own. Each is sent when its timer fires, when another takes its place, or
// when the Coordinator ends.
type lateRefusals map[timerKey]*lateRefusal

type lateRefusal struct {
	call *Call
	err  *kerr.Error
	last int64 // when it was refused last
}

// latePause is how long in ms a refusal is held that follows another.
const latePause = 1000

// failAgain is fail for who is likely to come again at once: the first refusal
// leaves now, those after it one in latePause.
func (c *guests) failAgain(now int64, k timerKey, call *Call, err *kerr.Error) {
	l := c.later[k]
	if l == nil {
		l = &lateRefusal{last: never}
		if c.later == nil {
			c.later = make(lateRefusals)
		}
		c.later[k] = l
	}
	if l.call != nil {
		c.fail(l.call, l.err)
		l.call = nil
	}
	if now >= l.last+latePause {
		c.fail(call, err)
	} else {
		l.call, l.err = call, err
	}
	l.last = now
	c.timer(k, now+latePause, func(int64) {
		delete(c.later, k)
		if l.call != nil {
			c.fail(l.call, l.err)
		}
	})
}

// end answers who waits with err.
func (l lateRefusals) end(err *kerr.Error) {
	for _, r := range l {
		if r.call != nil {
			r.call.Reply(ErrorResponse(r.call.Request, err))
		}
	}
}

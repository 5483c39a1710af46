package fetch

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"time"

	"thermocline/index"
)

// logFailure logs which records cannot be read from the store and why, since clients show only a code.
func (c *coldReads) logFailure(topic string, key coldKey, err error) {
	stopping := c.o.Wire.Closing().Err() != nil || errors.Is(err, index.ErrClosed)
	if stopping || errors.Is(err, index.ErrOffset) { // The latter means that the log's start has moved on.
		return
	}

	partition, object := key.partition.Partition, ""
	if named, ok := errors.AsType[*index.ObjectError](err); ok {
		object = named.Key
	}

	suppressed, ok := c.failures.admit(cmp.Or(object, fmt.Sprintf("%s-%d", topic, partition)), c.o.Now())
	if !ok {
		return
	}

	args := []any{"topic", topic, "partition", partition, "offset", key.offset, "object", object, "error", err}
	if suppressed > 0 {
		args = append(args, "suppressed", suppressed)
	}
	c.o.Logger.Warn("reading records from the object store failed: consumers get KAFKA_STORAGE_ERROR and retry", args...)
}

// failureLog limits how often failed reads are logged, because consumers retry them all the time.
type failureLog struct {
	mu         sync.Mutex
	logged     map[string]time.Time // by object
	suppressed int                  // since the last line
}

// admit tells whether a failure of the named object may be logged now, and how many were
// suppressed before it.
func (l *failureLog) admit(name string, now time.Time) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for other, at := range l.logged {
		if now.Sub(at) >= coldFailureInterval {
			delete(l.logged, other)
		}
	}

	if _, recent := l.logged[name]; recent || len(l.logged) >= maxColdFailures {
		l.suppressed++
		return 0, false
	}

	if l.logged == nil {
		l.logged = map[string]time.Time{}
	}
	l.logged[name] = now
	suppressed, l.suppressed = l.suppressed, 0
	return suppressed, true
}

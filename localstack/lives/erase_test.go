package lives

import (
	"regexp"
	"strings"
	"time"
)

// erase does what the manual prescribes for getting deleted records out of the bucket, and waits
// for as long as it says.
func (l *life) erase() {
	if len(l.broker.led()) < l.shards {
		return
	}
	l.note("ERASURE begins")
	l.pass(time.Minute) // moves end
	var since time.Time
	if l.broker.sparesOrphans() {
		since = l.history.began // former histories have left orphans, which stay for a week
	}
	values := l.erased(since)
	each := func(jobs ...func(*leader)) {
		for _, job := range jobs {
			for _, s := range l.broker.leaders {
				job(s)
			}
		}
	}
	for _, s := range l.broker.leaders { // orphans are known by the term
		s.stepDown()
		s.lead()
	}
	each((*leader).upload, (*leader).snapshot, (*leader).release, (*leader).reclaim, (*leader).scrub, (*leader).snapshot)
	l.pass(max(l.window, deleteDelay) + 10*time.Minute)
	each((*leader).scrub)
	l.checkErased(values)
	l.backup.checkErased(values)
}

// valuePattern finds the part of a value that no other record has.
var valuePattern = regexp.MustCompile(`<value \d+>`)

// erased lists the values that no client can read any more and that were written after a time:
// those of deleted topics, below log starts, and compacted away.
func (l *life) erased(after time.Time) map[string]*partitionLog {
	got, values := l.checkRunning(), map[string]*partitionLog{}
	for _, t := range l.history.topics {
		for _, p := range t.partitions {
			r := got.of(p)
			for _, e := range p.events {
				if r == nil || e.value == "" || !e.at.After(after) {
					continue
				}
				if _, there := r.records[e.offset]; !t.deleted.IsZero() || e.offset < p.start || !there && !e.hidden() && e.offset < r.stable {
					values[strings.TrimRight(e.value, ".")] = p
				}
			}
		}
	}
	return values
}

// checkErased checks that no object has one of the values.
func (l *life) checkErased(values map[string]*partitionLog) {
	l.t.Helper()
	for _, key := range l.bucket.Keys() {
		if l.bucket.uncommitted[key] && l.broker.sparesOrphans() {
			continue
		}
		for _, value := range valuePattern.FindAll(l.bucket.read(key), -1) {
			if p := values[string(value)]; p != nil {
				l.failf("erased records stay in the bucket: %s of %v is in %s", value, p, key)
			}
		}
	}
}

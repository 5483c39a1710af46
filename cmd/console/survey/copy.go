package survey

import (
	"fmt"
	"time"
)

// staleCopy is the age from which a copy is a finding. An idle cluster's is a minute or two old.
const staleCopy = 10 * time.Minute

// Copy is the second store that `thermocline store copy` keeps, as brokers see it through store.copy.url.
type Copy struct {
	URL string `json:"url"`
	// Checkpoint is the number of its newest one; 0: none was seen.
	Checkpoint uint64 `json:"checkpoint"`
	// Age is how long ago it had all that the cluster's store had. Without a checkpoint it is how long a broker has looked for one.
	Age float64 `json:"age_seconds"`
	// Failure is why the last look has failed.
	Failure string `json:"failure,omitempty"`
	// Unswept is for how long the copier has failed to delete what is older than its --keep.
	Unswept float64 `json:"unswept_seconds,omitempty"`
}

// Handover says that a second site takes the cluster's place, so that this one refuses writes.
type Handover struct {
	// Store is the URL of the copy.
	Store string `json:"store"`
	Since int64  `json:"since_unix_milli"`
	// Promoted is false while a planned promotion is under way.
	Promoted bool `json:"promoted"`
	// Cancelled tells that the copy has the cancellation, and the cluster's store not yet. Only that one opens shards.
	Cancelled bool `json:"cancelled,omitempty"`
	// Unreadable names a handover that cannot be read, and why. The fields above are empty then.
	Unreadable string `json:"unreadable,omitempty"`
	// Remedy says what to do about it.
	Remedy string `json:"remedy,omitempty"`
}

// judgeHandover tells whether the cluster was replaced, or may have been. Nothing else about it matters then.
func (c *Cluster) judgeHandover() (replaced bool) {
	h := c.Restore.Handover
	switch {
	case h == nil:
		return false
	case h.Unreadable != "":
		c.find(Critical, "store", "this site takes no writes, since it may have been replaced: "+h.Unreadable, h.Remedy)
		return true
	case h.Promoted:
		c.find(Critical, "store", fmt.Sprintf("this site takes no writes: the copy %s was promoted, and is the cluster now", h.Store),
			"Point the clients there. `thermocline promote --old-store URL`, run there, lists what only this site has. Then stop these brokers.")
	case h.Cancelled:
		c.find(Critical, "store", "a planned promotion was cancelled, and the shards that it has closed take no writes until this site's own store says so",
			"See that the store responds. The brokers then open by themselves. If it is lost, promote the copy without --planned.")
	default:
		c.find(Critical, "store", fmt.Sprintf("this site takes no writes: a planned promotion of the copy %s is under way", h.Store),
			"Wait for `thermocline promote` to end. If it was killed, run it again, or with --cancel.")
	}
	return h.Promoted
}

// newerCopy picks the more recent of two brokers' views. Either may be nil.
func newerCopy(a, b *Copy) *Copy {
	switch {
	case a == nil:
		return b
	case b == nil, a.Checkpoint > b.Checkpoint:
		return a
	case a.Checkpoint == b.Checkpoint && (a.Age <= b.Age) == (a.Checkpoint > 0):
		return a
	}
	return b
}

// Summary says in one line how far the copy is.
func (c *Copy) Summary() string {
	text := fmt.Sprintf("%s old, with checkpoint %d", Span(c.Age), c.Checkpoint)
	switch {
	case c.Checkpoint == 0:
		text = c.Failure
	case c.Failure != "":
		text += "; it cannot be read now: " + c.Failure
	}
	return c.URL + ": " + text
}

func (c *Cluster) judgeCopy() {
	seen := c.Restore.Copy

	switch {
	case seen == nil:
	case seen.Age >= staleCopy.Seconds():
		c.find(Warning, "store", "the store's copy is out of date: "+seen.Summary(),
			"See that `thermocline store copy --follow` runs, and read its log. While it does not, nothing new is backed up, and nothing in the copy is erased.")
	case seen.Unswept > 0:
		c.find(Warning, "store", fmt.Sprintf("the copy %s grows, and keeps erased records: the copier has failed to delete there for %s", seen.URL, Span(seen.Unswept)),
			"The log of `thermocline store copy` says why. Its keys need the right to delete, and the bucket must not lock objects.")
	}
}

package fetch

import (
	"sync"
	"time"

	"thermocline/ingest/partition"
	"thermocline/ingest/partition/delivery"
)

// ShareReport is what a broker has in memory of one share group's records in one partition.
type ShareReport struct {
	// InFlight counts the records that members have acquired and not acknowledged.
	InFlight int64
	// GivenUp counts the records that have failed their last delivery since the broker started.
	GivenUp int64
	// LastGivenUp is the offset of the last of those, and LastGivenUpAt is when it failed.
	LastGivenUp   int64
	LastGivenUpAt time.Time
}

// Report returns what this broker has of a group, by partition.
func (s *Shares) Report(group string) map[partition.Key]ShareReport {
	reports := s.givenUp.of(group)
	for _, p := range s.partitions.of(group) {
		report := reports[p.place.key]
		report.InFlight += p.inFlight()
		reports[p.place.key] = report
	}
	return reports
}

// inFlight leaves out the locks of a former leader, and those from before a reset: they bind nobody.
func (p *sharePartition) inFlight() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.machine == nil || !p.replica.Leadership().Ready {
		return 0
	}
	v, ok := p.replica.State().View(p.place.key)
	if !ok || !p.machine.Serves(&v) {
		return 0
	}
	return p.machine.InFlight()
}

// givenUpCounts outlive the entries of sharePartitions, which go when a group pauses.
type givenUpCounts struct {
	mu     sync.Mutex
	counts map[groupPartition]ShareReport
}

type groupPartition struct {
	group string
	key   partition.Key
}

func (g *givenUpCounts) add(at groupPartition, counts delivery.Counts, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()

	report, known := g.counts[at]
	if !known && len(g.counts) >= maxGivenUpCounts {
		g.forgetOldest()
	}

	report.GivenUp += counts.Exhausted
	report.LastGivenUp = counts.ExhaustedOffset
	report.LastGivenUpAt = now
	g.counts[at] = report
}

func (g *givenUpCounts) forgetOldest() {
	var oldest groupPartition
	var oldestAt time.Time
	for at, report := range g.counts {
		if oldestAt.IsZero() || report.LastGivenUpAt.Before(oldestAt) {
			oldest, oldestAt = at, report.LastGivenUpAt
		}
	}
	delete(g.counts, oldest)
}

func (g *givenUpCounts) of(group string) map[partition.Key]ShareReport {
	g.mu.Lock()
	defer g.mu.Unlock()

	reports := map[partition.Key]ShareReport{}
	for at, report := range g.counts {
		if at.group == group {
			reports[at.key] = report
		}
	}
	return reports
}

package tables

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/settings"
)

// report is the part of a table's progress that others may read.
type report struct {
	summary
	// waitingSince is when the oldest removal was noticed whose records it may still have, or zero.
	waitingSince time.Time
	holdsErased  bool
	lagMeasured  bool
}

// report returns nil while the table has not been read.
func (p *progress) report(t *metadata.Topic) *report {
	if p.offsets.Next == nil {
		return nil
	}
	return &report{
		summary:      p.summary,
		waitingSince: p.waitingSince(t),
		holdsErased:  p.erasure.Held != 0 && p.erasure.policy(t) == undecided,
		lagMeasured:  p.lag.measured,
	}
}

// Status is how a table is doing.
type Status struct {
	Topic *metadata.Topic
	// Behind is for how long the oldest record that it lacks has been in the topic, at least.
	Behind time.Duration
	// TakingOver tells that it still lacks records from before this broker became its writer, so Behind may be far too low.
	TakingOver bool
	// Err is set if the last two updates have failed.
	Err error
	// Bytes is the table's size, and OutdatedBytes the part that is still to be written again.
	Bytes, OutdatedBytes int64
	// Undecoded counts the rows with a kafka_error.
	Undecoded int64
	// HoldsErased tells that it has values which tombstones have erased, and waits for its owner's choice.
	HoldsErased bool
	// Differences counts the reasons to warn that it may differ from its source.
	Differences int
	// falseIndex tells that some of its files are of version 0.2.0, and mending that it is being mended.
	falseIndex, mending bool
}

// Status describes the tables that this broker maintains, the one that is furthest behind first.
func (t *Tables) Status() (all []Status) {
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, one := range t.tables {
		s := Status{Topic: one.topic, TakingOver: one.report == nil || !one.report.lagMeasured}
		if one.again {
			s.Err = one.err
		}
		if !one.behind.IsZero() {
			s.Behind = time.Since(one.behind)
		}
		if r := one.report; r != nil {
			s.Bytes, s.OutdatedBytes = r.bytes, r.outdated
			s.Undecoded, s.HoldsErased = r.undecoded, r.holdsErased
			s.Differences, s.falseIndex, s.mending = r.differences, r.falseIndex > 0, r.mending
		}
		all = append(all, s)
	}

	slices.SortFunc(all, func(a, b Status) int {
		return cmp.Or(cmp.Compare(b.Behind, a.Behind), cmp.Compare(a.Topic.Name, b.Topic.Name))
	})
	return all
}

// ErasureAge is for how long the oldest removed record has waited to leave the tables whose first partition is
// in a shard. Operators take 0 for proof that all is erased, so a table of which that is not known counts too.
func (t *Tables) ErasureAge(shard metadata.ShardID) (age time.Duration) {
	const unknown = time.Millisecond
	if t == nil {
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.enabled == nil {
		age = unknown
	}
	for _, topic := range t.enabled {
		if topic.ShardOf(0) == shard && t.tables[topic.ID] == nil {
			age = unknown
		}
	}

	if shard == t.firstShard() && t.o.Leads(shard) {
		waited, known := t.strayWait()
		age = max(age, waited)
		if !known {
			age = max(age, unknown)
		}
	}

	for id, one := range t.tables {
		if one.topic.ShardOf(0) != shard {
			continue
		}
		if one.report == nil || one.err != nil || !Enabled(t.o.View.TopicByID(id)) {
			age = max(age, unknown)
		}
		if one.report != nil && !one.report.waitingSince.IsZero() {
			age = max(age, unknown, time.Since(one.report.waitingSince))
		}
	}
	return age
}

// Warnings names the tables that fail, that are further behind than uploads and commits explain or than
// half of their topic's retention, that are being repaired, or that hold erased values.
func (t *Tables) Warnings(retention func(*metadata.Topic) time.Duration) (warnings []string) {
	const most = 10
	for _, s := range t.Status() {
		if w := s.lagWarning(t.isLate(&s, retention(s.Topic)), retention(s.Topic)); w != "" {
			warnings = append(warnings, w)
		}
		if w := s.repairWarning(); w != "" {
			warnings = append(warnings, w)
		}
		if s.Differences > 0 {
			warnings = append(warnings, fmt.Sprintf("the table of %[1]s may differ from its source: `thermocline table describe %[1]s` says why, and what to do", s.Topic.Name))
		}
		if s.HoldsErased {
			warnings = append(warnings, fmt.Sprintf(
				"the table of %[1]s still holds values that tombstones have erased from the topic: `thermocline topic alter %[1]s --config %[2]s=true` deletes those rows for good, and =false keeps them",
				s.Topic.Name, EraseSetting))
		}

		if len(warnings) > most {
			return append(warnings[:most], "more tables are behind, being repaired, holding erased values or unlike their source: see the metrics thermocline_table_*")
		}
	}
	return warnings
}

// repairWarning is empty for a table whose files are as they should be.
func (s *Status) repairWarning() string {
	if s.mending {
		return fmt.Sprintf("the table of %s is being mended from its topic: until then it takes no new records, and may have rows twice", s.Topic.Name)
	}
	if s.OutdatedBytes == 0 {
		return ""
	}

	meanwhile := "older rows can lack the columns of a new schema, and iceberg-rust can swap the columns of files from version 0.3.0"
	if s.falseIndex {
		meanwhile = "filters on text, bytes and floats can miss rows in engines that use Parquet's page index, such as ClickHouse"
	}
	return fmt.Sprintf("the table of %s is being repaired, %d %% done with %d MiB left: until then, %s",
		s.Topic.Name, 100*(s.Bytes-s.OutdatedBytes)/s.Bytes, (s.OutdatedBytes+1<<20-1)>>20, meanwhile)
}

// IsLate tells whether a table is further behind than uploads and commits explain, or than half of its
// topic's retention. Warnings names such a table.
func (t *Tables) IsLate(s *Status) bool { return t.isLate(s, t.o.Retention(s.Topic)) }

func (t *Tables) isLate(s *Status, retention time.Duration) bool {
	limit := t.o.SegmentAge + 4*commitEvery
	if retention >= 0 {
		limit = min(limit, retention/2)
	}
	return s.Behind > limit && !s.mending
}

// IsRewritten tells whether some of the table's files are still to be written again.
func (s *Status) IsRewritten() bool { return s.OutdatedBytes > 0 || s.mending }

// lagWarning is empty for a table that keeps up. A negative retention is none.
func (s *Status) lagWarning(isLate bool, retention time.Duration) string {
	until := ""
	if retention >= 0 {
		until = fmt.Sprintf(", and retention removes records after %v", retention)
		if settings.TableOf(s.Topic.Config).Outlives() {
			until += " and a week of waiting for it"
		}
	}

	behind := s.Behind.Round(time.Second)
	switch {
	case s.Err != nil:
		return fmt.Sprintf("the table of %s failed to update and is %v behind%s: %v", s.Topic.Name, behind, until, s.Err)
	case isLate:
		return fmt.Sprintf("the table of %s is %v behind%s: it waits for an open transaction, an upload or its turn (see table.memory.bytes), or is still reading the topic's history", s.Topic.Name, behind, until)
	}
	return ""
}

package restore

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/format"
)

// Say that retention.ms is raised from a week to a year, and the site is lost before a checkpoint with that is copied. The promoted
// site deletes by the week. Repeating the change there makes both sites look alike, and brings no record back.
// Its snapshots tell of a deletion only minutes later, so such a topic is named whether or not they do.

// noteKeeping records the settings by which the promoted site begins to delete.
func (e *Ends) noteKeeping(plan *Plan) (err error) {
	e.Keeping = map[string]map[string]string{}
	for _, t := range plan.Topics {
		if own := (settings.Keeping{Config: t.Config}).Own(); len(own) > 0 {
			e.Keeping[t.ID.String()] = own
		}
	}

	e.Defaults, err = defaultsIn(plan.Cut)
	return err
}

// Defaults are what the topics of a checkpoint inherit of the settings that decide which records stay.
type Defaults struct {
	// InForce has those of the brokers' files too. Brokers of 0.3.0 record none.
	InForce map[string]string `json:"in_force,omitempty"`
	// Dynamic has those that were set for the whole cluster while it ran.
	Dynamic map[string]string `json:"dynamic,omitempty"`
}

func defaultsIn(cut *format.Cut) (d Defaults, err error) {
	if d.InForce, err = metadata.CutKeepingDefaults(cutRows(cut)); err != nil {
		return d, err
	}
	d.Dynamic, err = metadata.CutClusterConfig(cutRows(cut))

	counted := settings.NewValues(nil, nil, nil).KeepingDefaults()
	maps.DeleteFunc(d.Dynamic, func(name, _ string) bool { return counted[name] == "" })
	return d, err
}

// atPromotedSite returns the defaults with which a promoted site begins. What was set for a single broker is not among them.
func (d Defaults) atPromotedSite() map[string]string {
	defaults := maps.Clone(d.InForce)
	maps.Copy(defaults, d.Dynamic)
	return defaults
}

// raisedRetentions names the topics and tables whose copied records the old site keeps for longer than the copy has said, with those settings.
func raisedRetentions(ends *Ends, old *Plan) (raised []string, _ error) {
	defaults, err := defaultsIn(old.Cut)
	if ends.Keeping == nil || err != nil {
		return nil, err
	}

	before, after := ends.Defaults.Dynamic, defaults.Dynamic
	if ends.Defaults.InForce != nil && defaults.InForce != nil {
		before, after = ends.Defaults.atPromotedSite(), defaults.InForce
	}

	// A table may have the rows of copied records that its topic has given up.
	wasCopied, hasCopied := map[metadata.TopicID]bool{}, map[metadata.TopicID]bool{}
	for key, v := range servedPartitions(old) {
		wasCopied[key.Topic] = wasCopied[key.Topic] || ends.of(key).Offset > 0
		hasCopied[key.Topic] = hasCopied[key.Topic] || v.LogStart < ends.of(key).Offset
	}

	for _, t := range old.Topics {
		copied := settings.Keeping{Config: ends.Keeping[t.ID.String()], Defaults: before}
		if maps.Equal(copied.Config, keepingAll()) || metadata.ReservedTopic(t.Name) {
			continue
		}

		names := copied.RemovesMore(settings.Keeping{Config: t.Config, Defaults: after})
		if len(names) > 0 && hasCopied[t.ID] {
			raised = append(raised, fmt.Sprintf("topic %s, by %s", t.Name, strings.Join(names, " and ")))
		}

		names = settings.TableOf(copied.Config).RemovesMore(settings.TableOf(t.Config))
		if len(names) > 0 && wasCopied[t.ID] {
			raised = append(raised, fmt.Sprintf("table %s, by %s", t.Name, strings.Join(names, " and ")))
		}
	}

	slices.Sort(raised)
	return raised, nil
}

// deletedSince names the topics of which the old site still has copied records that the promoted site has deleted.
//
// It goes by the log starts, so it also notices what no recorded setting explains, such as a default in the file of a broker of 0.3.0.
// But ordinary retention looks the same, so going back does not wait for these.
func deletedSince(ends *Ends, old, promoted *Plan) []string {
	present := maps.Collect(servedPartitions(promoted))

	names := map[string]bool{}
	for key, was := range servedPartitions(old) {
		now, exists := present[key]
		isGone := !exists || now.LogStart > was.LogStart
		if isGone && was.LogStart < ends.of(key).Offset && !metadata.ReservedTopic(was.Topic) {
			names["topic "+was.Topic] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// rowsDeletedSince does the same for tables that outlive their topics.
func rowsDeletedSince(ends *Ends, old, promoted []keptTable) (names []string) {
	present := tablesByTopic(promoted)

	for _, t := range old {
		now := present[t.topic.ID]
		hasOlder := hasOlderRows(ends, t, now)

		for n := range t.logStarts {
			got := ends.of(partition.Key{Topic: t.topic.ID, Partition: int32(n)})

			to := got.Offset
			if n < len(now.logStarts) {
				to = min(to, now.firstStoredRow(int32(n)))
			}
			from := max(got.First, t.firstStoredRow(int32(n)))
			if got.Outlives && (t.rowsWithin(n, from, to) != nil || hasOlder) {
				names = append(names, "table "+t.topic.Name)
				break
			}
		}
	}
	return names
}

// hasOlderRows tells that the promoted site's table has passed all rows of the old one, and has none that old.
// Retention goes by timestamps, so it can take rows behind a partition's first one.
// Of an old table that goes beyond the copy it tells nothing: its oldest row may never have been copied.
func hasOlderRows(ends *Ends, old, now keptTable) bool {
	if old.firstRows == nil || now.firstRows == nil || old.oldestRow == math.MinInt64 || old.oldestRow >= now.oldestRow {
		return false
	}

	for n := range int32(len(old.logStarts)) {
		copied := ends.of(partition.Key{Topic: old.topic.ID, Partition: n}).Offset
		if old.version.NextOffset(n) > min(copied, now.version.NextOffset(n)) {
			return false
		}
	}
	return true
}

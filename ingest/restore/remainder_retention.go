package restore

import (
	"fmt"
	"slices"
	"strings"

	"thermocline/metadata"
	"thermocline/metadata/settings"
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

	e.Defaults, err = metadata.CutKeepingDefaults(cutRows(plan.Cut))
	return err
}

// raisedRetentions names the topics whose copied records the old site keeps for longer than the copy has said, with those settings.
func raisedRetentions(ends *Ends, old *Plan) (raised []string, _ error) {
	defaults, err := metadata.CutKeepingDefaults(cutRows(old.Cut))
	if ends.Keeping == nil || err != nil {
		return nil, err
	}
	if ends.Defaults == nil { // Brokers of 0.3.0 have recorded none, so no change of them shows.
		defaults = nil
	}

	hasCopied := map[metadata.TopicID]bool{}
	for key, v := range servedPartitions(old) {
		hasCopied[key.Topic] = hasCopied[key.Topic] || v.LogStart < ends.of(key).Offset
	}

	for _, t := range old.Topics {
		copied := settings.Keeping{Config: ends.Keeping[t.ID.String()], Defaults: ends.Defaults}
		names := copied.RemovesMore(settings.Keeping{Config: t.Config, Defaults: defaults})

		if len(names) > 0 && hasCopied[t.ID] && !metadata.ReservedTopic(t.Name) {
			raised = append(raised, fmt.Sprintf("topic %s, by %s", t.Name, strings.Join(names, " and ")))
		}
	}

	slices.Sort(raised)
	return raised, nil
}

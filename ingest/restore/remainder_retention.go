package restore

import (
	"fmt"
	"maps"
	"slices"
	"strings"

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

// raisedRetentions names the topics whose copied records the old site keeps for longer than the copy has said, with those settings.
func raisedRetentions(ends *Ends, old *Plan) (raised []string, _ error) {
	defaults, err := defaultsIn(old.Cut)
	if ends.Keeping == nil || err != nil {
		return nil, err
	}

	before, after := ends.Defaults.InForce, defaults.InForce
	if before == nil || after == nil {
		before, after = ends.Defaults.Dynamic, defaults.Dynamic
	}

	hasCopied := map[metadata.TopicID]bool{}
	for key, v := range servedPartitions(old) {
		hasCopied[key.Topic] = hasCopied[key.Topic] || v.LogStart < ends.of(key).Offset
	}

	for _, t := range old.Topics {
		copied := settings.Keeping{Config: ends.Keeping[t.ID.String()], Defaults: before}
		names := copied.RemovesMore(settings.Keeping{Config: t.Config, Defaults: after})
		mayDelete := hasCopied[t.ID] && !maps.Equal(copied.Config, keepingAll())

		if len(names) > 0 && mayDelete && !metadata.ReservedTopic(t.Name) {
			raised = append(raised, fmt.Sprintf("topic %s, by %s", t.Name, strings.Join(names, " and ")))
		}
	}

	slices.Sort(raised)
	return raised, nil
}

package settings

import (
	"maps"
	"slices"
	"strings"
)

// keeping are the topic configs that decide which records stay. Each tells whether one value removes records that another keeps.
var keeping = map[string]func(value, other string) bool{
	"retention.ms":          isLowerLimit,
	"retention.bytes":       isLowerLimit,
	"delete.retention.ms":   isLowerLimit,
	"min.compaction.lag.ms": isLowerLimit,
	"cleanup.policy":        hasFurtherPolicy,
}

// isLowerLimit takes a negative number for no limit.
func isLowerLimit(value, other string) bool {
	return number(value) >= 0 && (number(other) < 0 || number(value) < number(other))
}

func hasFurtherPolicy(value, other string) bool {
	return slices.ContainsFunc(Members(value), func(policy string) bool { return !slices.Contains(Members(other), policy) })
}

// KeepingDefaults returns what a topic inherits of the configs that decide which records stay, by the names of the brokers' settings.
func (v *Values) KeepingDefaults() map[string]string {
	defaults := map[string]string{}
	for name := range keeping {
		s, _ := OfTopics.Lookup(name)
		defaults[s.Inherits] = strings.TrimSpace(v.TopicDefault(s))
	}
	return defaults
}

// Undercut returns those of another cluster's KeepingDefaults that keep records which v's own would remove.
func (v *Values) Undercut(former map[string]string) map[string]string {
	undercut := map[string]string{}
	for name, removesMore := range keeping {
		s, _ := OfTopics.Lookup(name)
		if was, known := former[s.Inherits]; known && removesMore(v.TopicDefault(s), was) {
			undercut[s.Inherits] = was
		}
	}
	return undercut
}

// Keeping decides which of a topic's records stay.
type Keeping struct {
	// Config is the topic's own. Defaults are its cluster's, by the names of the brokers' settings, as far as they are known.
	Config, Defaults map[string]string
}

// Own returns only those of the topic's configs that count, also for its table.
func (k Keeping) Own() map[string]string {
	own := maps.Clone(k.Config)
	maps.DeleteFunc(own, func(name, _ string) bool { return keeping[name] == nil && !slices.Contains(keepingRows, name) })
	return own
}

// RemovesMore returns the sorted names of the configs by which k may remove records that other keeps.
// A default that is known for neither counts as the same. One that is known for only one of them may be anything.
func (k Keeping) RemovesMore(other Keeping) (names []string) {
	for name, removesMore := range keeping {
		ours, isKnown := k.value(name)
		theirs, isKnownThere := other.value(name)

		if isKnown != isKnownThere || isKnown && removesMore(ours, theirs) {
			names = append(names, name)
		}
	}

	slices.Sort(names)
	return names
}

func (k Keeping) value(name string) (value string, known bool) {
	if value, known = k.Config[name]; !known {
		s, _ := OfTopics.Lookup(name)
		value, known = k.Defaults[s.Inherits]
	}
	return strings.TrimSpace(value), known
}

// keepingRows are the topic configs that decide which rows of a table stay.
var keepingRows = []string{TableValues, TableMode, TableRetention, TableStart, TableErase}

// RemovesMore returns the names of the configs by which t may lack rows that other keeps beyond its topic's records.
func (t TopicTable) RemovesMore(other TopicTable) (names []string) {
	switch {
	case !other.Outlives():
		return nil
	case !t.Enabled():
		return []string{TableValues}
	case t.Mode != other.Mode:
		return []string{TableMode}
	}

	keepsLonger := t.RetentionMs != KeepForEver && (other.RetentionMs == KeepForEver || other.RetentionMs > t.RetentionMs)
	if keepsLonger {
		names = append(names, TableRetention)
	}
	if t.StartMs > other.StartMs {
		names = append(names, TableStart)
	}

	erasures := []string{EraseNever, EraseAuto, EraseAlways}
	if slices.Index(erasures, t.Erase) > slices.Index(erasures, other.Erase) {
		names = append(names, TableErase)
	}
	return names
}

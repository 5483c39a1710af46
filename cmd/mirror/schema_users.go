package mirror

import (
	"maps"
	"slices"
	"strings"

	"thermocline/ingest/acl"
	"thermocline/metadata/schema"
)

// This file has what the applications that use a subject need of its copy.

// noteOpenTopics takes in which of the target's topics are no mirrors. s may be nil.
func (s *schemas) noteOpenTopics(found *survey) {
	if s == nil {
		return
	}

	s.open = map[string]bool{}
	for _, name := range found.inTarget {
		s.open[name] = true
	}
	for _, t := range slices.Concat(found.mirrors, found.leftOut) {
		delete(s.open, t.name)
	}
}

// hasMoved tells whether a subject is that of a topic which takes writes here. Its owners tidy up the source after
// their cut-over, and a copy of that deletion would stop their producers.
func (s *schemas) hasMoved(subject string) bool { return s.open[acl.Subject(subject).Name] }

// warnOfClosedSubjects names those that no ACL opens. The source's registry may have asked for no rights at all.
// Here a subject has the ACLs of its topic, and one that is named after a record or a file has none. s may be nil.
func (s *schemas) warnOfClosedSubjects(from, to map[rule]bool) {
	if s == nil || len(from)+len(to) == 0 {
		return
	}

	rules := slices.Concat(slices.Collect(maps.Keys(from)), slices.Collect(maps.Keys(to)))
	live := map[string]bool{}
	for at, v := range s.surveyed {
		if !v.Deleted && acl.Subject(at.Subject).Name == at.Subject {
			live[at.Subject] = true
		}
	}

	closed := slices.DeleteFunc(slices.Sorted(maps.Keys(live)), func(subject string) bool {
		return slices.ContainsFunc(rules, func(r rule) bool { return r.allows() && r.covers(subject) })
	})
	if len(closed) > 0 {
		s.tell("warning: no ACL opens %s, so clients that use them are refused here, unless allow.everyone.if.no.acl.found is set. "+
			"Give them Read or Write on a topic of the subject's name: %.300s", count(len(closed), "subject"), strings.Join(closed, ", "))
	}
}

// keepsLive tells whether a version stays in use here although the source has deleted it.
func (s *schemas) keepsLive(at schema.Place, liveHere versionNumbers) bool {
	if !s.hasMoved(at.Subject) || !slices.Contains(liveHere[at.Subject], at.Version) {
		return false
	}

	s.tell("the source has deleted versions of subject %s. They stay here, since its topic has been cut over", at.Subject)
	return true
}

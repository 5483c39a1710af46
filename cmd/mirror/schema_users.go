package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"thermocline/ingest/acl"
	"thermocline/metadata/schema"
)

// This file has what the applications that use a subject need of its copy.

// copySchemas is schemas.copy with what a survey has found of the target's topics.
// With follow, it spends a small share of the time.
func (m *mirror) copySchemas(ctx context.Context, found *survey, follow bool) error {
	if follow && time.Now().Before(m.schemas.next) {
		return nil
	}

	// The survey has not read the settings of those that it leaves out.
	moved, err := m.target.movedAmong(ctx, names(found.leftOut))
	if err != nil {
		return err
	}

	m.schemas.noteOpenTopics(found, moved)
	return m.schemas.copy(ctx, follow)
}

// noteOpenTopics takes in which of the target's topics are no mirrors. moved are such among those that are left out.
func (s *schemas) noteOpenTopics(found *survey, moved []string) {
	s.open = map[string]bool{}
	for _, name := range found.inTarget {
		s.open[name] = true
	}
	for _, t := range slices.Concat(found.mirrors, found.leftOut) {
		delete(s.open, t.name)
	}
	for _, name := range moved {
		s.open[name] = true
	}
}

// hasMoved tells whether a subject is that of a topic which takes writes here. Its owners tidy up the source after
// their cut-over, and a copy of that deletion would stop their producers.
func (s *schemas) hasMoved(subject string) bool { return s.open[acl.Subject(subject).Name] }

func (s *schemas) noteHandedOver(allHere versionNumbers) {
	s.handedOver = map[string]bool{}
	for subject, numbers := range allHere {
		s.handedOver[subject] = len(numbers) > 0 && s.hasMoved(subject)
	}
}

// checkUnlocked is for a subject that has been handed over. The mirror removes no mode of its owners, since it would not put that back.
func (s *schemas) checkUnlocked(subject string, mode schema.Mode) error {
	if mode == schema.Import {
		return nil
	}
	return stuck(fmt.Sprintf("its topic takes writes here, and the subject has the mode %s. To have the version copied, run `thermocline schema config %s --mode IMPORT%s`, "+
		"and set the mode again afterwards. To go on without it, name the subject in --exclude-subjects", mode, shellWord(subject), s.flags))
}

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
		// One for all topics is mostly a monitor's or the mirror's own, and says nothing of the applications.
		opens := func(r rule) bool {
			return r.allowsOn(subject) || r.allows() && r.covers(subject) && r.principal == "User:*"
		}
		return slices.ContainsFunc(rules, opens)
	})
	if len(closed) > 0 {
		s.tell("warning: no ACL names %s, so clients that use them are refused here, unless they have that right on all topics, or allow.everyone.if.no.acl.found is set. "+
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

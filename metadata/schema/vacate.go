package schema

import (
	"fmt"
	"slices"
)

// vacate frees a version that is taken. Either the entry that purged it is lost, or its own entry was lost for a
// while and is back. Records may have its id, so that keeps its schema.
func (s *State) vacate(at Place, next *Definition) {
	versions := s.subjects[at.Subject].versions
	i, taken := position(versions, at.Version)
	if !taken {
		return
	}

	id := versions[i].ID
	m := s.ids[id]
	m.places = slices.DeleteFunc(m.places, func(p Place) bool { return p == at })
	m.vacated = append(m.vacated, at.Subject)
	s.ids[id] = m
	s.bytes -= versionBytes

	s.subjects[at.Subject] = subject{versions: slices.Concat(versions[:i], versions[i+1:]), revision: s.number}
	if m.definition.Sum != next.Sum {
		s.redirectReferrers(at, m.definition)
	}
}

// redirectReferrers gives a schema whose version is taken a subject of its own, if others refer to it. References go
// by subject and version, so their records would be decoded by the schema that has that version now.
func (s *State) redirectReferrers(from Place, d *Definition) {
	referrers := s.referrers[from]
	if len(referrers) == 0 {
		return
	}

	to := Place{fmt.Sprintf("%s-replaced-%d", from.Subject, d.ID), 1}
	s.add(to, d)
	s.referrers[to] = referrers
	delete(s.referrers, from)

	for _, id := range referrers {
		redirected := *s.ids[id].definition
		redirected.References = slices.Clone(redirected.References)

		// Its text with the former references means another schema now.
		redirected.Exact, redirected.Normal = digest(redirected.Exact, to), digest(redirected.Normal, to)

		for i, r := range redirected.References {
			if (Place{r.Subject, r.Version}) == from {
				redirected.References[i].Subject, redirected.References[i].Version = to.Subject, to.Version
			}
		}
		s.redefine(&redirected)
	}
}

// redefine puts a definition in the place of that with its id. Readers may hold the old one, and the lists of versions.
func (s *State) redefine(d *Definition) {
	m := s.ids[d.ID]
	s.bytes += d.size() - m.definition.size()
	m.definition = d
	s.ids[d.ID] = m

	for _, at := range m.places {
		versions := slices.Clone(s.subjects[at.Subject].versions)
		i, _ := position(versions, at.Version)
		versions[i].Definition = d
		s.subjects[at.Subject] = subject{versions: versions, revision: s.number}
	}
}

package schema

import "slices"

// Delete decides the deletion of a version, or with the version 0 of a whole subject. A permanent
// deletion takes only what is soft-deleted.
func (s *State) Delete(at Place, permanent bool) (*Proposal, error) {
	p := s.propose(opDelete, at.Subject)
	versions, err := s.toDelete(at, permanent)
	if err != nil {
		return nil, err
	}

	if config := s.Config(at.Subject, true); config.Mode != ReadWrite && config.Mode != Import {
		return nil, config.refusal(at.Subject)
	}

	for _, v := range versions {
		p.Versions = append(p.Versions, v.Version)
	}

	// A soft-deleted schema still resolves by its id, so what it refers to must stay until it is purged.
	for _, v := range versions {
		for _, id := range s.Referrers(v.Place) {
			for _, by := range s.Uses(id) {
				goesToo := by.Subject == at.Subject && slices.Contains(p.Versions, by.Version)
				if (permanent || !by.Deleted) && !goesToo {
					return nil, Errorf(StillReferenced, "version %d of subject '%s' is referred to by schema %d: delete that first", v.Version, v.Subject, id)
				}
			}
		}
	}

	if permanent {
		p.Op = opPurge
	}
	return p, nil
}

func (s *State) toDelete(at Place, permanent bool) ([]Version, error) {
	all, err := s.Versions(at.Subject, true)
	if err != nil {
		return nil, err
	}

	live, _ := s.Versions(at.Subject, false) // there may be none
	switch {
	case at.Version == 0 && permanent && len(live) > 0:
		return nil, Errorf(SubjectNotSoftDeleted, "subject '%s' has versions in use: a permanent deletion takes two steps, so send the request without permanent=true first", at.Subject)
	case at.Version == 0 && permanent:
		return all, nil
	case at.Version == 0 && len(live) == 0:
		return nil, Errorf(SubjectSoftDeleted, "all versions of subject '%s' are soft-deleted already: add permanent=true to remove them for good", at.Subject)
	case at.Version == 0:
		return live, nil
	}

	v, err := s.Version(at, permanent || at.Version != Latest)
	switch {
	case err != nil:
		return nil, err
	case permanent && !v.Deleted:
		return nil, Errorf(VersionNotSoftDeleted, "version %d of subject '%s' is in use: a permanent deletion takes two steps, so send the request without permanent=true first", v.Version, at.Subject)
	case !permanent && v.Deleted:
		return nil, Errorf(VersionSoftDeleted, "version %d of subject '%s' is soft-deleted already: add permanent=true to remove it for good", v.Version, at.Subject)
	}
	return []Version{v}, nil
}

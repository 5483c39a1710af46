package mirror

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"thermocline/cmd/registry/client"
	"thermocline/metadata/schema"
)

const (
	// idsBeyond is how many ids above the highest are tried, and idsBetween how many of those that are missing below it.
	idsBeyond  = 8
	idsBetween = 24
)

// checkUnlisted fails if the source has a schema under a subject that its list leaves out. Apicurio lists only 1,000
// subjects by default, and none of its other groups, and nothing in the list shows that. So some ids are asked for
// that no listed subject has. This is a sample: it proves no list complete.
func (s *schemas) checkUnlisted(ctx context.Context) error {
	var found []string
	for _, id := range unseenIDs(s.surveyed) {
		var places []schema.Place
		err := s.source.Do(ctx, http.MethodGet, fmt.Sprintf("/schemas/ids/%d/versions", id), nil, &places)
		if mayPass(err) || ctx.Err() != nil {
			return err
		}
		if orNone(err) != nil { // A gateway may block this route for good.
			s.tell("warning: the source does not say which subjects have an id, so its list of subjects was not checked. Count them yourself: %.200v", err)
			break
		}

		for _, at := range places {
			if _, known := s.surveyed[at]; !known && s.subjects.has(at.Subject) {
				found = append(found, at.Subject)
			}
		}
	}
	if len(found) == 0 {
		return nil
	}

	// They may have been registered since the survey.
	listed, err := listAll[string](ctx, s.source, "/subjects", true)
	if err != nil {
		return err
	}

	found = slices.DeleteFunc(found, func(subject string) bool { return slices.Contains(listed, subject) })
	if len(found) == 0 {
		return nil
	}
	return stuck(fmt.Sprintf("the source lists %s, and has more, such as %.200q. Their records could not be decoded here. "+
		"In Apicurio, raise registry.ccompat.max-subjects, and see that they are in the default group. To go on without them, name them in --exclude-subjects",
		count(len(listed), "subject"), found[0]))
}

// unseenIDs returns some that no version has, the highest first.
func unseenIDs(versions map[schema.Place]client.Version) (ids []int64) {
	seen := map[int64]bool{}
	var highest int64
	for _, v := range versions {
		seen[int64(v.ID)] = true
		highest = max(highest, int64(v.ID))
	}

	for id := highest + idsBeyond; id > 0 && len(ids) < idsBeyond+idsBetween; id-- {
		if !seen[id] {
			ids = append(ids, id)
		}
	}
	return ids
}

package mirror

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"thermocline/cmd/registry/client"
	"thermocline/metadata/schema"
)

// A permanent deletion leaves no trace in the source. What it leaves in the target looks like a schema
// of the target's own, so the mirror names it and does not delete it.

// versionNumbers has those of each subject.
type versionNumbers map[string][]int32

func (s *schemas) versionsInTarget(ctx context.Context, withDeleted bool) (versionNumbers, error) {
	query := fmt.Sprint("?deleted=", withDeleted)

	var subjects []string
	if err := s.target.Do(ctx, http.MethodGet, "/subjects"+query, nil, &subjects); err != nil {
		return nil, err
	}
	subjects = slices.DeleteFunc(subjects, func(subject string) bool { return !s.subjects.has(subject) })

	found := versionNumbers{}
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(subjectsAtOnce)
	for _, subject := range subjects {
		g.Go(func() error {
			var numbers []int32
			err := s.target.Do(ctx, http.MethodGet, client.Path(subject, "/versions")+query, nil, &numbers)

			mu.Lock()
			defer mu.Unlock()
			found[subject] = numbers
			return orNone(err)
		})
	}
	return found, g.Wait()
}

// forgetChanged has the versions compared again that have changed in either registry since they were copied.
func (s *schemas) forgetChanged(inSource map[schema.Place]client.Version, liveHere versionNumbers) {
	maps.DeleteFunc(s.copied, func(at schema.Place, known versionState) bool {
		theirs := versionState{inSource[at].ID, inSource[at].Deleted}
		deletedHere := !slices.Contains(liveHere[at.Subject], at.Version)
		return known != theirs || known.deleted != deletedHere
	})
}

// checkPurged notes the versions that only the target has. New schemas would have to be compatible with them.
func (s *schemas) checkPurged(ctx context.Context, list *troubles, inSource map[schema.Place]client.Version, liveHere versionNumbers) {
	shared := map[string]bool{}
	for at := range inSource {
		shared[at.Subject] = true
	}

	for _, subject := range slices.Sorted(maps.Keys(liveHere)) {
		if s.hasMoved(subject) { // Its records need these, whatever the source has deleted.
			continue
		}
		if !shared[subject] { // The target may have subjects of its own.
			s.tell("warning: only the target has subject %s: if the source has deleted it permanently, run %s`thermocline schema delete %s%s` here",
				subject, s.unlockAdvice(ctx, subject), shellWord(subject), s.flags)
			continue
		}

		for _, number := range liveHere[subject] {
			at := schema.Place{Subject: subject, Version: number}
			if _, there := inSource[at]; !there {
				text := "only the target has it. If the source has deleted it permanently, " + s.purgeAdvice(ctx, at, false) +
					". Else name the subject in --exclude-subjects"
				list.add(stuck(text), "version %d of subject %s", number, subject)
			}
		}
	}
}

// nameDeleted tells of the softly deleted versions that only the target has. That is what a following mirror leaves of
// most permanent deletions, since a soft one comes first. They also keep what they refer to from being deleted.
func (s *schemas) nameDeleted(ctx context.Context, inSource map[schema.Place]client.Version, liveHere, allHere versionNumbers) {
	for _, subject := range slices.Sorted(maps.Keys(allHere)) {
		for _, number := range allHere[subject] {
			at := schema.Place{Subject: subject, Version: number}
			if _, there := inSource[at]; !there && !slices.Contains(liveHere[subject], number) && !s.hasMoved(subject) {
				s.tell("warning: only the target has the deleted version %d of subject %s, so its id still resolves: if the source has deleted it permanently, %s",
					number, subject, s.purgeAdvice(ctx, at, true))
			}
		}
	}
}

// checkRevived fails if the source uses a version that is deleted in the target.
// It asks again, since another mirror may have copied a deletion after the survey.
func (s *schemas) checkRevived(ctx context.Context, at schema.Place) error {
	if _, err := s.source.Get(ctx, versionPath(at)); err != nil {
		return orNone(err)
	}
	return stuck("it is in use in the source, and deleted in the target: to have it copied again, " + s.purgeAdvice(ctx, at, true))
}

func (s *schemas) purgeAdvice(ctx context.Context, at schema.Place, softDeleted bool) string {
	first := s.unlockAdvice(ctx, at.Subject)
	command := fmt.Sprintf("thermocline schema delete %s --version %d", shellWord(at.Subject), at.Version)
	if softDeleted {
		return fmt.Sprintf("run %s`%s --permanent%s` here", first, command, s.flags)
	}
	return fmt.Sprintf("run %s`%s%s` here, and then again with --permanent", first, command, s.flags)
}

// unlockAdvice names what must come before a deletion, if anything. The next run copies the source's mode again.
func (s *schemas) unlockAdvice(ctx context.Context, subject string) string {
	locks := func(mode schema.Mode) bool { return mode != "" && mode != schema.Import }

	// This round may have yet to copy the source's mode.
	ours, _ := readMode(ctx, s.target, subject) // The deletion itself says if it is refused.
	if !locks(ours) && !locks(s.wanted[subject].mode) {
		return ""
	}
	return fmt.Sprintf("`thermocline schema config %s --mode IMPORT%s` and ", shellWord(subject), s.flags)
}

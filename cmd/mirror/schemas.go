package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"thermocline/cmd/registry/client"
	"thermocline/metadata/schema"
)

// subjectsAtOnce bounds the subjects that are read from the source's registry at a time.
const subjectsAtOnce = 8

// schemas copies a registry with its ids and versions. The target's stays in the mode IMPORT until the
// cut-over, so that it gives out no id that the source may give out too.
type schemas struct {
	// flags lead a printed command to the target.
	flags          string
	source, target *client.Client
	subjects       subjectChoice
	say            *voice
	// dryRun reports what is missing, and changes nothing.
	dryRun bool
	// isApicurio tells that the source's URL has the path of that registry's compatible API.
	isApicurio bool

	importing bool
	// copied has the versions that the target is known to have.
	copied map[schema.Place]versionState
	// surveyed has the source's versions as the last survey has found them.
	surveyed map[schema.Place]client.Version
	// unfit names the chosen subjects of that survey that the target cannot have.
	unfit []error
	// wanted has the source's settings as that survey has found them, by subject.
	wanted map[string]subjectSettings
	// settings has those that the target is known to have, by subject.
	settings map[string]subjectSettings
	// open has the target's topics that are no mirrors.
	open map[string]bool
	// handedOver has the subjects of such topics that had versions here when the round began. Their owners look after them here.
	handedOver map[string]bool
	// next is when a mirror that follows looks again.
	next time.Time

	// telling guards told, and say during a survey.
	telling sync.Mutex
	told    map[string]bool
}

// versionState is what can change at a place. After a permanent deletion, a registry gives the version to another schema.
type versionState struct {
	id      int32
	deleted bool
}

// subjectChoice says which subjects are copied.
type subjectChoice struct{ only, exclude pattern }

func (c *subjectChoice) has(subject string) bool {
	return c.only.matches(subject) && !c.exclude.matches(subject)
}

func newSchemas(source, target *client.Client, subjects subjectChoice, say *voice, dryRun bool) *schemas {
	return &schemas{
		source:   source,
		target:   target,
		subjects: subjects,
		say:      say,
		dryRun:   dryRun,
		copied:   map[schema.Place]versionState{},
		settings: map[string]subjectSettings{},
		told:     map[string]bool{},
	}
}

var errSchemaMissing = errors.New("not copied yet")

// judged makes a registry's refusal trouble that lasts.
func judged(err error) error {
	if status := schema.CodeOf(err).Status(); status >= 400 && status < 500 && status != http.StatusTooManyRequests {
		return stuck(err.Error())
	}
	return err
}

// copy brings the target up to the source. With follow, it does not look for unlisted subjects.
func (s *schemas) copy(ctx context.Context, follow bool) error {
	began := time.Now()

	// The target comes first, so that what another mirror copies meanwhile does not seem to be gone in the source.
	allHere, allErr := s.versionsInTarget(ctx, true)
	liveHere, err := s.versionsInTarget(ctx, false)
	if err := cmp.Or(allErr, err); err != nil {
		return fmt.Errorf("the target: %w", judged(err))
	}

	versions, settings, err := s.survey(ctx)
	if err != nil {
		return fmt.Errorf("the source: %w", judged(err))
	}

	s.surveyed, s.wanted = versions, settings
	s.noteHandedOver(allHere)

	if !s.importing && !s.dryRun {
		if err := s.setMode(ctx, schema.Import); err != nil {
			return err
		}
		s.importing = true

		s.say.line("the schema registry here takes no new schemas until a cut-over of all topics. "+
			"If you do not go on to that, run `thermocline schema config --mode READWRITE%s`", s.flags)
	}

	// A schema's id is above those that it refers to, unless it was imported; copyVersion sees to that.
	order := slices.SortedFunc(maps.Values(versions), func(a, b client.Version) int { return cmp.Compare(a.ID, b.ID) })

	s.forgetChanged(versions, liveHere)
	s.nameDeleted(ctx, versions, liveHere, allHere)

	var list troubles
	list.addAll(s.unfit...)
	if !follow {
		list.add(s.checkUnlisted(ctx), "the list of subjects")
	}
	s.checkPurged(ctx, &list, versions, liveHere)
	for _, v := range order {
		list.add(judged(s.copyVersion(ctx, v, versions, 0)), "version %d of subject %s", v.Version, v.Subject)
	}

	for _, v := range slices.Backward(order) {
		if ours, there := s.copied[placeOf(v)]; there && v.Deleted && !ours.deleted && !s.keepsLive(placeOf(v), liveHere) {
			list.add(judged(s.deleteVersion(ctx, v)), "the deletion of version %d of subject %s", v.Version, v.Subject)
		}
	}

	for _, subject := range slices.Sorted(maps.Keys(settings)) { // the registry's come first
		if s.handedOver[subject] {
			continue
		}
		list.add(judged(s.copySettings(ctx, subject, settings[subject])), "the config or the mode of %s", describeSubject(subject))
	}

	if len(list.first()) == 0 {
		s.next = time.Now().Add(surveyShare * time.Since(began))
	}
	return errors.Join(list.first()...)
}

func placeOf(v client.Version) schema.Place {
	return schema.Place{Subject: v.Subject, Version: v.Version}
}

func versionPath(at schema.Place) string {
	return client.Path(at.Subject, fmt.Sprint("/versions/", at.Version))
}

// orNone takes a 404 for an empty answer.
func orNone(err error) error {
	if schema.CodeOf(err).Status() == http.StatusNotFound {
		return nil
	}
	return err
}

// orGone is orNone for the versions of a subject that was listed. Only the registry's own codes show that those are
// gone: a proxy that decodes a slash in the subject's name causes a plain 404.
func orGone(subject string, err error) error {
	if orNone(err) != nil || err == nil {
		return err
	}
	if schema.CodeOf(err) != http.StatusNotFound {
		return nil
	}
	return fmt.Errorf("the source lists the subject %.200q, and does not know the path of its versions. A proxy before it must pass %%2F on as it is: %w", subject, err)
}

// tell says something once in a run, however far apart the surveys are. Their goroutines may call it.
func (s *schemas) tell(format string, args ...any) {
	s.telling.Lock()
	defer s.telling.Unlock()

	text := fmt.Sprintf(format, args...)
	if !s.told[text] {
		s.told[text] = true
		s.say.line("%s", text)
	}
}

// chosenSubjects lists those of the source that are to be copied, and tells of the others.
func (s *schemas) chosenSubjects(ctx context.Context) ([]string, error) {
	all, err := listAll[string](ctx, s.source, "/subjects", true)
	if err != nil {
		return nil, err
	}

	var chosen, leftOut []string
	s.unfit = nil
	for _, subject := range all {
		err := schema.CheckSubject(subject)
		switch {
		case !s.subjects.has(subject):
			leftOut = append(leftOut, subject)
		case err != nil:
			s.unfit = append(s.unfit, stuck(fmt.Sprintf("%v. Its records would be decoded with another schema of the same id here, or not at all: "+
				"to go on without this subject, name it in --exclude-subjects", err)))
		default:
			chosen = append(chosen, subject)
		}
	}

	if len(leftOut) > 0 {
		s.tell("%s left out, whose records cannot be decoded here: %.300s", count(len(leftOut), "subject"), strings.Join(leftOut, ", "))
	}
	return chosen, nil
}

// survey returns the source's versions, and its settings by subject.
func (s *schemas) survey(ctx context.Context) (map[schema.Place]client.Version, map[string]subjectSettings, error) {
	subjects, err := s.chosenSubjects(ctx)
	if err != nil {
		return nil, nil, err
	}
	registry, err := s.sourceSettings(ctx, "", subjectSettings{})
	if err != nil {
		return nil, nil, err
	}

	versions := map[schema.Place]client.Version{}
	settings := map[string]subjectSettings{"": registry}
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(subjectsAtOnce)
	for _, subject := range subjects {
		g.Go(func() error {
			own, err := s.sourceSettings(ctx, subject, registry)
			if err != nil {
				return err
			}
			found, err := s.sourceVersions(ctx, subject)

			mu.Lock()
			defer mu.Unlock()
			for _, v := range found {
				versions[placeOf(v)] = v
			}
			settings[subject] = own
			return err
		})
	}
	return versions, settings, g.Wait()
}

// sourceVersions reads a subject from its end, until a version has the id that it had in the last survey.
// A registry gives a number out again only once all higher ones are gone.
func (s *schemas) sourceVersions(ctx context.Context, subject string) (found []client.Version, _ error) {
	// In this order a version that is registered in between does not pass for a deleted one.
	var live []int32
	all, err := listAll[int32](ctx, s.source, client.Path(subject, "/versions"), true)
	if err == nil {
		live, err = listAll[int32](ctx, s.source, client.Path(subject, "/versions"), false)
	}
	if err := orGone(subject, err); err != nil {
		return nil, err
	}

	slices.Sort(all)
	unchanged := false

	for _, number := range slices.Backward(all) {
		at := schema.Place{Subject: subject, Version: number}
		v, known := s.surveyed[at]

		if !known || !unchanged {
			now, err := s.source.Get(ctx, versionPath(at)+"?deleted=true")
			if err := orGone(subject, err); err != nil {
				return nil, err
			}
			if err != nil {
				continue
			}
			v, unchanged = now, known && now.ID == v.ID
		}

		v.Subject = subject
		v.Version = number
		v.Deleted = !slices.Contains(live, number)
		found = append(found, v)
	}
	return found, nil
}

// readAllAgain has the next round trust no earlier one. A subject that was made anew may end with the same version
// and id, and one may have got another mode here for a deletion. s may be nil.
func (s *schemas) readAllAgain() {
	if s != nil {
		s.surveyed = nil
		clear(s.settings)
	}
}

// maxReferenceDepth ends a cycle of references.
const maxReferenceDepth = 100

func (s *schemas) copyVersion(ctx context.Context, v client.Version, others map[schema.Place]client.Version, depth int) error {
	if _, there := s.copied[placeOf(v)]; there || depth > maxReferenceDepth {
		return nil
	}

	for _, r := range v.References {
		if other, ok := others[schema.Place{Subject: r.Subject, Version: r.Version}]; ok {
			if err := s.copyVersion(ctx, other, others, depth+1); err != nil {
				return fmt.Errorf("it refers to version %d of subject %s: %w", r.Version, r.Subject, err)
			}
		}
	}

	if err := s.compareLeftOut(ctx, v.References, map[schema.Reference]bool{}); err != nil {
		return err
	}

	ours, err := s.target.Get(ctx, versionPath(placeOf(v))+"?deleted=true")
	switch {
	case err == nil:
		err = s.same(ctx, v, ours)
	case orNone(err) != nil:
	case v.Deleted && s.refersToPurged(v, others, map[schema.Place]bool{}):
		s.tell("the deleted version %d of subject %s is not copied: the source no longer has what it refers to", v.Version, v.Subject)
		return nil
	case s.dryRun:
		err = cmp.Or(s.checkID(ctx, v), errSchemaMissing)
	default:
		err = s.withAdvice(s.importVersion(ctx, v), v)
	}

	if err == nil {
		s.copied[placeOf(v)] = versionState{v.ID, ours.Deleted}
	}
	return err
}

// refersToPurged tells a version that decodes no record in the source either. Any other that is softly deleted still does.
func (s *schemas) refersToPurged(v client.Version, others map[schema.Place]client.Version, seen map[schema.Place]bool) bool {
	seen[placeOf(v)] = true

	return slices.ContainsFunc(v.References, func(r schema.Reference) bool {
		at := schema.Place{Subject: r.Subject, Version: r.Version}
		if other, there := others[at]; there {
			return !seen[at] && s.refersToPurged(other, others, seen)
		}

		wasSurveyed := s.subjects.has(r.Subject) && schema.CheckSubject(r.Subject) == nil
		return wasSurveyed && r.Version != schema.Latest
	})
}

func (s *schemas) importVersion(ctx context.Context, v client.Version) error {
	if err := s.unlock(ctx, v.Subject); err != nil {
		return err
	}

	// A subject that was deleted permanently here has lost its settings.
	delete(s.settings, v.Subject)

	text, err := s.asRegistered(ctx, v)
	if err != nil {
		return err
	}

	v.Text, v.Deleted = text, false
	err = s.target.Do(ctx, http.MethodPost, client.Path(v.Subject, "/versions"), v, nil)

	// A permanent deletion here leaves no trace, so this may be a version that its owners have removed.
	if err == nil && s.hasMoved(v.Subject) {
		s.say.line("copied version %d of subject %s, whose topic has been cut over. If that is unwanted, delete it in both registries", v.Version, v.Subject)
	}
	return err
}

// asRegistered returns a version's text, or its descriptor if the source has made the text from that. Records name a
// nested Protobuf message by its position, and the entries of a map may have another one in the text.
func (s *schemas) asRegistered(ctx context.Context, v client.Version) (string, error) {
	if v.Type != schema.Protobuf || !strings.Contains(v.Text, "map<") {
		return v.Text, nil
	}

	var serialized client.Version
	refusal, err := s.askIfServed(ctx, func() (err error) {
		serialized, err = s.source.Get(ctx, versionPath(placeOf(v))+"?deleted=true&format=serialized")
		return err
	})
	switch {
	case err != nil: // An import is for good, so it waits for a response.
		return "", fmt.Errorf("reading its descriptor: %w", err)
	case schema.CodeOf(refusal) != 0: // Not every registry has that format.
		return s.asText(v, refusal), nil
	case refusal != nil:
		return "", stuck(fmt.Sprintf("reading its descriptor: %v. Let the proxy pass format=serialized, or name the subject in --exclude-subjects", refusal))
	}

	parsed, err := s.target.Parse(ctx, serialized.Schema)
	switch {
	case orNone(err) != nil && schema.CodeOf(err).Status() != http.StatusUnprocessableEntity:
		return "", fmt.Errorf("reading what it refers to: %w", err)
	case err != nil && orNone(err) != nil:
		return s.asText(v, err), nil
	case err != nil, parsed.Text() != v.Text:
		return v.Text, nil
	}
	return serialized.Text, nil
}

// asText returns the text of a version whose descriptor is not to be had, and warns of that.
func (s *schemas) asText(v client.Version, why error) string {
	s.tell("warning: version %d of subject %s is copied as text, since the source gives no descriptor. "+
		"If it was registered as one, records of a message that is nested beside a map may not decode here: %.200v", v.Version, v.Subject, why)
	return v.Text
}

// withAdvice adds how to go on if the target cannot read a schema, or has given its id to another.
func (s *schemas) withAdvice(err error, v client.Version) error {
	if schema.CodeOf(err) == schema.NotPermitted {
		return fmt.Errorf("%w; if the target has had schemas of its own, %s", err, avoidConflict)
	}
	if code := schema.CodeOf(err); code != schema.InvalidSchema && code != schema.TooLarge {
		return err
	}

	for _, r := range v.References {
		if !s.subjects.has(r.Subject) {
			return fmt.Errorf("%w; it refers to the subject %s, which is left out: copy both or neither", err, r.Subject)
		}
	}

	if v.Deleted {
		err = fmt.Errorf("%w; it is softly deleted: if no record uses it, delete it permanently in the source", err)
	}
	return fmt.Errorf("%w; to go on without this subject, name it in --exclude-subjects", err)
}

func (s *schemas) deleteVersion(ctx context.Context, v client.Version) error {
	if s.dryRun {
		return errSchemaMissing
	}
	if err := s.unlock(ctx, v.Subject); err != nil {
		return err
	}

	err := orNone(s.target.Do(ctx, http.MethodDelete, versionPath(placeOf(v)), nil, nil))
	s.copied[placeOf(v)] = versionState{v.ID, err == nil}

	// The registry's own advice is to delete the schema that refers to it, which the source still uses.
	if schema.CodeOf(err) == schema.StillReferenced {
		return stuck("a schema that is in use refers to it, so it cannot be deleted here: to keep it in use, name its subject in --exclude-subjects from now on")
	}
	return err
}

func (s *schemas) setMode(ctx context.Context, mode schema.Mode) error {
	if err := s.target.Do(ctx, http.MethodPut, "/mode?force=true", map[string]schema.Mode{"mode": mode}, nil); err != nil {
		return fmt.Errorf("the target's mode %s: %w", mode, judged(err))
	}
	return nil
}

// release lets the target take new schemas, unless topics may be left whose producers register theirs in the source.
func (s *schemas) release(ctx context.Context, allTopics bool) error {
	if !allTopics {
		s.say.line("the schema registry takes no new schemas yet: after the last topic, run `thermocline schema config --mode READWRITE%s`", s.flags)
		return nil
	}
	return s.setMode(ctx, schema.ReadWrite)
}

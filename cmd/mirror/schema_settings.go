package mirror

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"thermocline/cmd/registry/client"
	"thermocline/metadata/schema"
)

// subjectSettings are the config and the mode of a subject, or under the empty name those of the registry.
type subjectSettings struct {
	subjectConfig
	// mode is empty unless it restricts the subject.
	mode schema.Mode
	// modeHidden is set if the source refuses to tell it. If that is the registry's, it is not asked for those of subjects.
	modeHidden bool
}

// subjectConfig is the part of a config that this registry has. What a subject does not set is filled in from
// the registry's, because some registries respond with that and others do not.
type subjectConfig struct {
	// set is false for a subject that has no config of its own.
	set       bool
	level     string
	normalize bool
}

func settingsPath(resource, subject string) string {
	return strings.TrimSuffix(resource+"/"+url.PathEscape(subject), "/")
}

func describeSubject(subject string) string {
	if subject == "" {
		return "the registry"
	}
	return "subject " + subject
}

// readConfig also returns the names of further settings that are in use.
func readConfig(ctx context.Context, c *client.Client, subject string, inherited subjectConfig) (subjectConfig, []string, error) {
	var members map[string]any
	if err := c.Do(ctx, http.MethodGet, settingsPath("/config", subject), nil, &members); err != nil {
		return subjectConfig{}, nil, orNone(err)
	}

	level, _ := members["compatibilityLevel"].(string)
	normalize, hasNormalize := members["normalize"].(bool)
	var config subjectConfig
	if level != "" || hasNormalize {
		config = subjectConfig{set: true, level: cmp.Or(level, inherited.level), normalize: normalize || !hasNormalize && inherited.normalize}
	}

	delete(members, "compatibilityLevel")
	delete(members, "normalize")
	maps.DeleteFunc(members, func(_ string, value any) bool { return value == nil || value == false || value == "" })
	return config, slices.Sorted(maps.Keys(members)), nil
}

// readMode returns nothing for READWRITE. A subject of the target that had that mode would take new
// schemas during the migration, and after it each subject does anyway.
func readMode(ctx context.Context, c *client.Client, subject string) (schema.Mode, error) {
	var response struct{ Mode schema.Mode }
	err := c.Do(ctx, http.MethodGet, settingsPath("/mode", subject), nil, &response)
	if response.Mode == schema.ReadWrite {
		return "", nil
	}
	return response.Mode, orNone(err)
}

// sourceSettings reads those of a subject, given those of the source's registry. It says what cannot be copied.
func (s *schemas) sourceSettings(ctx context.Context, subject string, registry subjectSettings) (subjectSettings, error) {
	config, further, err := readConfig(ctx, s.source, subject, registry.subjectConfig)
	if err != nil {
		return subjectSettings{}, err
	}
	if len(further) > 0 {
		s.tell("not copied, since this registry lacks them: the settings %s of %s", strings.Join(further, ", "), describeSubject(subject))
	}

	if s.isApicurio && subject != "" && config.level == "NONE" && registry.level != "NONE" {
		s.tell("Apicurio shows the level NONE for each subject without a rule of its own, so such subjects get the registry's level here. " +
			"If one is to have NONE, set that after the cut-over")
		config = subjectConfig{}
	}

	own := subjectSettings{subjectConfig: config, modeHidden: registry.modeHidden}
	if own.modeHidden {
		return own, nil
	}

	var mode schema.Mode
	refusal, err := s.askIfServed(ctx, func() (err error) {
		mode, err = readMode(ctx, s.source, subject)
		return err
	})

	switch {
	case err != nil:
		return subjectSettings{}, err
	case refusal != nil:
		s.tell("modes are not copied where the source does not show them: %.200v", refusal)
		own.modeHidden = true
	case subject == "" && mode != "":
		s.tell("the mode %s of the source's registry is not copied: the cut-over sets READWRITE", mode)
	}

	if mode != registry.mode { // some registries respond with their own mode for each subject
		own.mode = mode
	}
	return own, nil
}

// askIfServed sends a request that not every source serves. An expired login, or a proxy without a backend,
// refuses it too. So a refusal counts only if it comes again between two responses to an ordinary request.
func (s *schemas) askIfServed(ctx context.Context, ask func() error) (refusal, _ error) {
	for range 2 {
		if refusal = ask(); refusal == nil || mayPass(refusal) {
			return nil, refusal
		}

		if err := s.source.Do(ctx, http.MethodGet, "/subjects?limit=1", nil, &[]string{}); err != nil {
			return nil, err
		}
	}
	return refusal, nil
}

// mayPass tells a failure from the response of a registry that has no modes, or does not show them to this user.
func mayPass(err error) bool {
	status := schema.CodeOf(err).Status()
	return errors.Is(err, client.ErrNoResponse) || status == http.StatusTooManyRequests ||
		status >= http.StatusInternalServerError && status != http.StatusNotImplemented
}

// copySettings needs those of the registry to be copied before those of a subject.
func (s *schemas) copySettings(ctx context.Context, subject string, wanted subjectSettings) error {
	if known, ok := s.settings[subject]; ok && known == wanted {
		return nil
	}

	err := s.copyConfig(ctx, subject, wanted.subjectConfig)
	if err == nil && subject != "" && !wanted.modeHidden {
		err = s.copyMode(ctx, subject, wanted.mode)
	}
	if err == nil {
		s.settings[subject] = wanted
	}
	return err
}

func (s *schemas) copyConfig(ctx context.Context, subject string, wanted subjectConfig) error {
	ours, _, err := readConfig(ctx, s.target, subject, subjectConfig{})
	wanted.level = cmp.Or(wanted.level, ours.level)
	switch {
	case err != nil:
		return err
	case wanted.set == ours.set && (!wanted.set || wanted == ours), !wanted.set && subject == "":
		return nil
	case s.dryRun:
		return errSchemaMissing
	}

	if err := s.unlock(ctx, subject); err != nil {
		return err
	}
	path := settingsPath("/config", subject)
	if !wanted.set {
		return s.target.Do(ctx, http.MethodDelete, path, nil, nil)
	}

	body := map[string]any{}
	if wanted.level != "" {
		body["compatibility"] = wanted.level
	}
	if wanted.normalize || ours.normalize || wanted.level == "" || s.settings[""].normalize {
		body["normalize"] = wanted.normalize
	}
	return s.target.Do(ctx, http.MethodPut, path, body, nil)
}

func (s *schemas) copyMode(ctx context.Context, subject string, wanted schema.Mode) error {
	ours, err := readMode(ctx, s.target, subject)
	switch {
	case err != nil || ours == wanted:
		return err
	case s.dryRun:
		return errSchemaMissing
	case wanted == "":
		return s.unlock(ctx, subject)
	}
	return s.target.Do(ctx, http.MethodPut, settingsPath("/mode", subject)+"?force=true", map[string]schema.Mode{"mode": wanted}, nil)
}

// unlock removes a mode that would keep a subject of the target from being changed. copySettings puts it back.
func (s *schemas) unlock(ctx context.Context, subject string) error {
	if subject == "" {
		return nil
	}

	mode, err := readMode(ctx, s.target, subject)
	if err != nil || mode == "" {
		return err
	}
	if s.handedOver[subject] {
		return s.checkUnlocked(subject, mode)
	}

	delete(s.settings, subject)
	return orNone(s.target.Do(ctx, http.MethodDelete, settingsPath("/mode", subject), nil, nil))
}

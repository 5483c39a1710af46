package schema

import (
	"cmp"
	"slices"
	"strings"
)

// Level says what a new version must be compatible with.
type Level string

// None checks nothing, and Backward is the default.
const (
	None     Level = "NONE"
	Backward Level = "BACKWARD"
)

var levels = []Level{None, Backward, "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"}

// ParseLevel reads a level in any case.
func ParseLevel(text string) (Level, error) {
	if l := Level(strings.ToUpper(text)); slices.Contains(levels, l) {
		return l, nil
	}
	return "", Errorf(InvalidLevel, "the compatibility level: expected one of %v, found %.40q", levels, text)
}

// concerns returns the versions that a new one is compared with.
func (l Level) concerns(live []Version) []Version {
	if strings.HasSuffix(string(l), "_TRANSITIVE") {
		return live
	}
	return live[max(len(live)-1, 0):]
}

// Mode says which changes a subject takes.
type Mode string

// ReadWrite is the default. Import takes schemas with their ids and versions, and no others.
const (
	ReadWrite Mode = "READWRITE"
	Import    Mode = "IMPORT"
	readOnly  Mode = "READONLY"
	// readOnlyOverride, as the registry's mode, wins over those of subjects.
	readOnlyOverride Mode = "READONLY_OVERRIDE"
)

// ParseMode reads a mode in any case.
func ParseMode(text string) (Mode, error) {
	modes := []Mode{ReadWrite, readOnly, readOnlyOverride, Import}
	if m := Mode(strings.ToUpper(text)); slices.Contains(modes, m) {
		return m, nil
	}
	return "", Errorf(InvalidMode, "the mode: expected one of %v, found %.40q", modes, text)
}

// Config is what is set for a subject or for the registry. Zero values are not set.
type Config struct {
	Level     Level `json:"level,omitempty"`
	Normalize *bool `json:"normalize,omitempty"`
	Mode      Mode  `json:"mode,omitempty"`
}

func (c Config) normalizes() bool { return c.Normalize != nil && *c.Normalize }

func (c Config) refusal(subject string) error {
	if c.Mode == Import {
		return Errorf(NotPermitted, "subject '%s' is in the mode IMPORT, where a new schema needs an id: set the mode to READWRITE once the import is over", subject)
	}
	return Errorf(NotPermitted, "subject '%s' is in the mode %s, and takes no changes", subject, c.Mode)
}

// Config returns a subject's, or for the empty name the registry's. With inForce, what is not set is taken
// from the registry's, and then from the defaults.
func (s *State) Config(subject string, inForce bool) Config {
	s.mu.RLock()
	defer s.mu.RUnlock()

	c := s.configs[subject]
	all := s.configs[""]
	if !inForce {
		return c
	}

	if all.Mode == readOnlyOverride {
		c.Mode = all.Mode
	}

	return Config{
		Level:     cmp.Or(c.Level, all.Level, Backward),
		Normalize: cmp.Or(c.Normalize, all.Normalize),
		Mode:      cmp.Or(c.Mode, all.Mode, ReadWrite),
	}
}

// Configure decides a change of a subject's config, or for the empty name of the registry's. The proposal is
// nil if nothing changes. force allows the mode IMPORT where there are schemas already.
func (s *State) Configure(subject string, force bool, change func(*Config)) (*Proposal, error) {
	if err := CheckSubject(subject); err != nil && subject != "" {
		return nil, err
	}

	p := s.propose(opConfigure, subject)
	was := s.Config(subject, false)
	inForce := s.Config(subject, true)
	c := was
	change(&c)

	live, _ := s.Versions(subject, false) // there may be none
	sameNormalize := (c.Normalize == nil) == (was.Normalize == nil) && c.normalizes() == was.normalizes()
	switch {
	case c.Mode == was.Mode && c.Level == was.Level && sameNormalize:
		return nil, nil
	case c.Mode == was.Mode && inForce.Mode != ReadWrite && inForce.Mode != Import:
		return nil, inForce.refusal(subject)
	case c.Mode == Import && inForce.Mode != Import && !force && (len(live) > 0 || subject == "" && len(s.Subjects(false)) > 0):
		return nil, Errorf(NotPermitted, "the mode IMPORT expects no schemas, and there are some: add force=true to import beside them")
	}

	p.Config = &c
	return p, nil
}

package schema

import (
	"errors"
	"testing"
)

// importing returns a state in which these subjects take imports.
func importing(t *testing.T, subjects ...string) *State {
	t.Helper()
	s := NewState()
	for _, subject := range subjects {
		p, err := s.Configure(subject, false, func(c *Config) { c.Mode = Import })
		if err != nil {
			t.Fatal(err)
		}
		store(t, s, "", p)
	}
	return s
}

func imported(t *testing.T, s *State, subject string, id int32, schema Schema) *Proposal {
	t.Helper()
	_, p, err := s.Register(Request{Subject: subject, Schema: schema, ID: id})
	if p == nil {
		t.Fatalf("expected a new version of %s, found %v", subject, err)
	}
	return p
}

func TestTwoImportsCannotShareAnID(t *testing.T) {
	s := importing(t, "a", "b")
	first, second := imported(t, s, "a", 7, enum("A")), imported(t, s, "b", 7, enum("B"))
	if _, errs := s.Next([]*Proposal{first, second}, "", ""); !errors.Is(errs[1], ErrStale) {
		t.Errorf("in one entry: expected the second to be stale, found %v", errs)
	}
	store(t, s, "", first)
	if _, errs := s.Next([]*Proposal{second}, "", ""); CodeOf(errs[0]) != NotPermitted {
		t.Errorf("in the next entry: expected a refusal, found %v", errs)
	}
}

func TestALowImportDoesNotLowerTheNextID(t *testing.T) {
	s := importing(t, "a", "b")
	e, errs := s.Next([]*Proposal{imported(t, s, "a", 7, enum("A")), imported(t, s, "b", 6, enum("B")), registration(t, s, "c", enum("C"))}, "", "")
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	if id := e.Changes[2].Definition.ID; int64(id) != 8+leap("") || e.NextID != int64(id)+1 {
		t.Errorf("expected a leap from the id 8, and then the next one; found %d and %d", id, e.NextID)
	}
}

func setMode(t *testing.T, s *State, subject string, mode Mode) {
	t.Helper()
	p, err := s.Configure(subject, true, func(c *Config) { c.Mode = mode })
	if err != nil {
		t.Fatal(err)
	}
	store(t, s, "", p)
}

// newID registers a schema of its own under a subject.
func newID(t *testing.T, s *State, subject string) int32 {
	t.Helper()
	store(t, s, "", registration(t, s, subject, enum(subject)))
	v, err := s.Version(Place{subject, Latest}, false)
	if err != nil {
		t.Fatal(err)
	}
	return v.ID
}

func TestIDsLeapOnceAfterAnImport(t *testing.T) {
	for name, migrate := range map[string]func(*State){
		"of the whole registry": func(s *State) {
			setMode(t, s, "", Import)
			store(t, s, "", imported(t, s, "a", 7, enum("A")))
			setMode(t, s, "", ReadWrite)
		},
		"of nothing": func(s *State) {
			setMode(t, s, "", Import)
			setMode(t, s, "", ReadWrite)
		},
		"of one subject": func(s *State) {
			setMode(t, s, "a", Import)
			store(t, s, "", imported(t, s, "a", 7, enum("A")))
		},
	} {
		s := NewState()
		migrate(s)

		first := newID(t, s, "first")
		if first <= minLeap {
			t.Errorf("an import %s: expected an id above %d, found %d", name, minLeap, first)
		}

		setMode(t, s, "late", Import)
		store(t, s, "", imported(t, s, "late", 8, enum("L")))
		if second := newID(t, s, "second"); second != first+1 {
			t.Errorf("an import %s: expected the id after %d, found %d", name, first, second)
		}
	}
}

func TestANewVersionKeepsRulesAndMetadata(t *testing.T) {
	const rules, metadata = `{"domainRules":[{"name":"encrypt"}]}`, `{"tags":{"f":["PII"]}}`
	s, first := NewState(), record(`{"name":"f","type":"int"}`)
	first.RuleSet, first.Metadata = []byte(rules), []byte(metadata)
	store(t, s, "", registration(t, s, "r", first))
	if d := registration(t, s, "r", record(`{"name":"f","type":"long"}`)).Definition; string(d.RuleSet) != rules || string(d.Metadata) != metadata {
		t.Errorf("found the rules %q and the metadata %q", d.RuleSet, d.Metadata)
	}
}

package schema

import "testing"

func entryFor(t *testing.T, s *State, subject, text string, references ...Reference) *Entry {
	_, proposal, err := s.Register(Request{Subject: subject, Schema: Schema{Text: text, References: references}})
	if err != nil {
		t.Fatal(err)
	}

	entry, _ := s.Next([]*Proposal{proposal}, "writer", "")
	return entry
}

func TestAnEntryThatIsBackKeepsItsIDThoughItsVersionIsTaken(t *testing.T) {
	without := NewState()
	without.Skip(1, true)
	entries := []*Entry{entryFor(t, NewState(), "orders", `"int"`), entryFor(t, without, "orders", `"long"`)}

	mended := NewState()
	for _, e := range entries {
		mended.Apply(e)
	}

	for _, e := range entries {
		expected := e.Changes[0].Definition
		if found, err := mended.Find(Tag{ID: expected.ID}); err != nil || found.Text != expected.Text {
			t.Errorf("expected %s for the id %d, found %v, %v", expected.Text, expected.ID, found, err)
		}

		for _, allowed := range []string{"orders", "others"} {
			if visible := mended.Visible(expected.ID, func(subject string) bool { return subject == allowed }); visible != (allowed == "orders") {
				t.Errorf("the id %d for a reader of %s: found visible=%v", expected.ID, allowed, visible)
			}
		}
	}
}

func TestAReferenceOfAnEntryThatIsBackKeepsItsMeaning(t *testing.T) {
	mended := NewState()
	base := entryFor(t, mended, "base", `{"type":"fixed","name":"B","size":1}`)
	mended.Apply(base)
	mended.Apply(entryFor(t, mended, "orders", `["null","B"]`, Reference{Name: "B", Subject: "base", Version: 1}))

	without := NewState()
	without.Skip(2, true)
	mended.Apply(entryFor(t, without, "base", `{"type":"fixed","name":"B","size":2}`))

	byVersion, errVersion := mended.Version(Place{"orders", 1}, false)
	byID, errID := mended.Find(Tag{ID: 2})
	if errVersion != nil || errID != nil {
		t.Fatal(errVersion, errID)
	}

	sameText := Schema{Text: `["null","B"]`, References: []Reference{{Name: "B", Subject: "base", Version: 1}}}
	if v, err := mended.Lookup(Request{Subject: "orders", Schema: sameText}, false); CodeOf(err) != SchemaNotFound {
		t.Errorf("expected no version that refers to the second base, found %+v, %v", v, err)
	}

	for _, d := range []*Definition{byVersion.Definition, byID} {
		if found, err := mended.Resolve(d.AsWritten().References[0]); err != nil || found.Text != base.Changes[0].Definition.Text {
			t.Errorf("expected the first base, found %s, %v", found.Text, err)
		}
	}
}

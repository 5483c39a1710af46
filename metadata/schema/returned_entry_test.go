package schema

import "testing"

func TestAnEntryThatIsBackKeepsItsIDThoughItsVersionIsTaken(t *testing.T) {
	register := func(s *State, text string) *Entry {
		_, proposal, err := s.Register(Request{Subject: "orders", Schema: Schema{Text: text}})
		if err != nil {
			t.Fatal(err)
		}

		entry, _ := s.Next([]*Proposal{proposal}, "writer", "")
		return entry
	}

	without := NewState()
	without.Skip(1, true)
	entries := []*Entry{register(NewState(), `"int"`), register(without, `"long"`)}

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

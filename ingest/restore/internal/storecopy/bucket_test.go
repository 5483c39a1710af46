package storecopy

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// configured is a versioned bucket with notices. It records the prefixes whose old versions it is asked to delete.
type configured struct {
	object.Store
	notices  []object.Notice
	prefixes []string
	refusal  error
}

func (s *configured) Inspect(context.Context) ([]object.Notice, error) { return s.notices, nil }

func (s *configured) Notices() []object.Notice { return s.notices }

func (s *configured) DeleteOldVersions(_ context.Context, prefix string) error {
	s.prefixes = append(s.prefixes, prefix)
	return s.refusal
}

// roundInto returns what a copier says in a round. The source has no checkpoint yet, so that does not commit.
func roundInto(t *testing.T, to *configured) string {
	var said strings.Builder
	to.Store = memory.New(memory.Options{})

	c := New(Options{From: storeOf(t, movedCluster), To: to, Say: func(format string, args ...any) { fmt.Fprintf(&said, format, args...) }})
	_, _ = c.Round(t.Context())
	return said.String()
}

func TestACopierWarnsOfABucketThatDeletesObjectsOrKeepsErasedOnes(t *testing.T) {
	for severity, expected := range map[object.Severity]bool{object.Danger: true, object.Warning: true, object.Note: false} {
		said := roundInto(t, &configured{notices: []object.Notice{{Severity: severity, Found: "it has a rule"}}})

		if strings.Contains(said, "it has a rule") != expected {
			t.Errorf("%s: expected a warning: %v, found %q", severity, expected, said)
		}
	}
}

func TestACopierDeletesAllOldVersionsFirstAndThenThoseOfItsState(t *testing.T) {
	to := &configured{Store: memory.New(memory.Options{})}
	c := New(Options{To: to})
	c.cluster = movedCluster

	must(t, c.deleteOldVersions(t.Context()))
	must(t, c.deleteOldVersions(t.Context()))

	if expected := []string{movedCluster + "/", spareKey(movedCluster), StateKey(movedCluster)}; !slices.Equal(to.prefixes, expected) {
		t.Errorf("expected deletions below %q, found %q", expected, to.prefixes)
	}
}

func TestAClusterDoesNotMoveIntoABucketThatDeletesItsObjects(t *testing.T) {
	inMoveScene(t, func(s *moveScene) {
		o := s.options(nil)
		o.To = &configured{Store: s.next, notices: []object.Notice{{Severity: object.Danger, Found: "it has a rule"}}}

		if err := s.move(o); err == nil || !strings.Contains(err.Error(), "it has a rule") || len(s.next.Keys()) > 0 {
			s.t.Errorf("expected a refusal and no object, found %v and %q", err, s.next.Keys())
		}
	})
}

func TestACopierWarnsOfOldVersionsThatItMayNotDelete(t *testing.T) {
	for _, refusal := range []error{nil, object.ErrDenied} {
		if said := roundInto(t, &configured{refusal: refusal}); strings.Contains(said, "keeps old versions") != (refusal != nil) {
			t.Errorf("after the response %v: expected a warning only of a refusal, found %q", refusal, said)
		}
	}
}

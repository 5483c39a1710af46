package journal

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

func TestAnswersWaitForTheirCallsWrites(t *testing.T) {
	var j Journal
	var told []*kerr.Error
	for range 2 {
		j.Then(func(why *kerr.Error) { told = append(told, why) })
		j.Write(Record{Key: "made after the answer"})
		j.Finish()
	}
	if len(told) != 0 {
		t.Fatalf("nothing is written, found the answers %v", told)
	}
	j.Written(1)
	j.End(kerr.NotCoordinator)
	j.Written(2)
	if want := []*kerr.Error{nil, kerr.NotCoordinator}; !slices.Equal(told, want) {
		t.Errorf("expected %v, found %v", want, told)
	}
}

func TestEmptyWritesAreMadeOnlyAsProof(t *testing.T) {
	j := Journal{Sift: func([]Record) []Record { return nil }}
	j.Write(Record{Key: "sifted out"})
	j.Finish()
	j.Prove()
	j.Finish()
	if w := j.Writes(); len(w) != 1 || w[0].Number != 1 || len(w[0].Records) != 0 {
		t.Errorf("expected one empty write, found %+v", w)
	}
}

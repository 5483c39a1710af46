package file

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/object"
)

func TestAFileThatHasLostItsTimeCountsFromItsArrival(t *testing.T) {
	s := open(t, t.TempDir())
	if err := s.Put(t.Context(), "a", strings.NewReader(""), object.PutOptions{}); err != nil {
		t.Fatal(err)
	}

	now := time.Now()
	lastYear := now.AddDate(-1, 0, 0)
	for dated, want := range map[time.Time]time.Time{
		time.Unix(0, 0): now,
		time.Date(1980, time.January, 1, 0, 0, 0, 0, time.UTC): now,
		lastYear: lastYear,
	} {
		var listed object.Info
		dating := os.Chtimes(filepath.Join(s.dir, "a"+objectSuffix), dated, dated)
		head, heading := s.Head(t.Context(), "a")
		listing := s.List(t.Context(), "", "", func(i object.Info) bool {
			listed = i
			return true
		})
		if err := errors.Join(dating, heading, listing); err != nil {
			t.Fatal(err)
		}

		for _, info := range []object.Info{head, listed} {
			if found := time.UnixMilli(info.ModifiedUnixMilli); found.Sub(want).Abs() > time.Hour {
				t.Errorf("a file of %v: expected %v, found %v", dated, want, found)
			}
		}
	}
}

// Else nothing that has come from such an archive would ever expire.
func TestAFileThatHasLostItsTimeStillAges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, t.TempDir())
		putting := s.Put(t.Context(), "a", strings.NewReader(""), object.PutOptions{})
		dating := os.Chtimes(filepath.Join(s.dir, "a"+objectSuffix), time.Unix(0, 0), time.Unix(0, 0))

		first, heading := s.Head(t.Context(), "a")
		<-time.After(time.Hour)
		later, headingLater := s.Head(t.Context(), "a")
		if err := errors.Join(putting, dating, heading, headingLater); err != nil {
			t.Fatal(err)
		}

		if later.ModifiedUnixMilli != first.ModifiedUnixMilli {
			t.Errorf("an hour later: expected the time %d, found %d", first.ModifiedUnixMilli, later.ModifiedUnixMilli)
		}
	})
}

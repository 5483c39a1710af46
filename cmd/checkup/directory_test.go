package checkup

import "testing"

func TestOnlyAProblemThatRecursIsBelieved(t *testing.T) {
	for want, files := range map[Level][]int{Problem: {1, 2, 1}, Warning: {1, 2, 3}} {
		look := func() []Finding {
			missing := files[0]
			files = files[1:]
			return []Finding{Found("log", Problem, "file %d is missing", missing)}
		}

		if found := steadyLog(look); Worst(found) != want {
			t.Errorf("expected the level %v, found %+v", want, found)
		}
	}
}

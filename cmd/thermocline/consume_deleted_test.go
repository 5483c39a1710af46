package main

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The records go between the look at where the topic ends and the first fetch.
func TestUntilEndOutlivesTheRecords(t *testing.T) {
	for name, flags := range map[string][]string{"alone": nil, "in a group": {"--group", "g"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, adm, b := controlled(t)
			mustCLI(t, "a\nb\n", "produce", "seeded", "--partition", "0", "-b", b)
			c.ControlKey(int16(kmsg.Fetch), func(kmsg.Request) (kmsg.Response, error, bool) {
				c.DropControl()
				c.SleepControl(func() {
					all := kadm.Offsets{}
					all.AddOffset("seeded", 0, 2, -1)
					if _, err := adm.DeleteRecords(t.Context(), all); err != nil {
						t.Error(err)
					}
				})
				return nil, nil, false
			})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			cmd, said := root(), &bytes.Buffer{}
			cmd.SetErr(said)
			cmd.SetArgs(append([]string{"consume", "seeded", "--until-end", "-b", b}, flags...))
			if err := cmd.ExecuteContext(ctx); err != nil || !strings.Contains(said.String(), "seeded/0: offsets 0 to 1 were deleted before they could be read") {
				t.Errorf("expected an end that names the deleted records, found %v and %q", err, said)
			}
		})
	}
}

func TestAGroupThatRetentionHasPassedGetsWhatIsLeft(t *testing.T) {
	for trimTo, want := range map[int64]string{2: "c\n", 3: ""} {
		_, adm, b := controlled(t)
		mustCLI(t, "a\nb\nc\n", "produce", "seeded", "--partition", "0", "-b", b)
		mustCLI(t, "", "consume", "seeded", "--group", "g", "--count", "1", "-b", b)
		if _, err := adm.DeleteRecords(t.Context(), kadm.Offsets{"seeded": {0: {Topic: "seeded", At: trimTo}}}); err != nil {
			t.Fatal(err)
		}

		out, said, err := consumeWithin(t, "seeded", "--group", "g", "--from", "latest", "--until-end", "--quiet", "-b", b)
		note := fmt.Sprintf("seeded/0: offsets 1 to %d were deleted before they could be read\n", trimTo-1)
		if err != nil || out != want || said != note {
			t.Errorf("expected %q and the note %q, found %q and %q: %v", want, note, out, said, err)
		}

		if out, said, err := consumeWithin(t, "seeded", "--group", "g", "--until-end", "--quiet", "-b", b); err != nil || out+said != "" {
			t.Errorf("the next run: expected nothing, found %q and %q: %v", out, said, err)
		}
	}
}

func TestAGroupBeyondTheEndBeginsAnew(t *testing.T) {
	for from, want := range map[string]string{"earliest": "a\nb\n", "latest": "b\n"} {
		_, adm, b := controlled(t)
		if err := adm.CommitAllOffsets(t.Context(), "g", kadm.Offsets{"seeded": {0: {Topic: "seeded", At: 10, LeaderEpoch: -1}}}); err != nil {
			t.Fatal(err)
		}

		var all, notes string
		for _, value := range []string{"a\n", "b\n"} {
			mustCLI(t, value, "produce", "seeded", "--partition", "0", "-b", b)
			out, said, err := consumeWithin(t, "seeded", "--group", "g", "--from", from, "--until-end", "--quiet", "-b", b)
			if err != nil {
				t.Fatal(err)
			}
			all, notes = all+out, notes+said
		}

		if all != want || strings.Count(notes, "offset 10 lies beyond the end") != 1 {
			t.Errorf("from %s: expected %q and one note, found %q and %q", from, want, all, notes)
		}
	}
}

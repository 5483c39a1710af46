package main

import (
	"strings"
	"testing"
)

func TestPromoteRefusesWhatItCannotDo(t *testing.T) {
	t.Setenv("THERMOCLINE_STORE_URL", "")
	empty := "--store=file://" + t.TempDir()

	for args, want := range map[string]string{
		"":                                       "name the copy",
		empty:                                    "thermocline store copy",
		empty + " --drill":                       "thermocline store copy",
		empty + " --planned":                     "--old-store",
		empty + " --sample":                      "--drill",
		empty + " --skip-offsets 0":              "from 1 to",
		empty + " --drill --force":               "drill",
		empty + " --old-store file:///no/such/x": "--old-store",
	} {
		_, err := execute(t, "", append([]string{"promote"}, strings.Fields(args)...)...)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("promote %s: expected an error with %q, found %v", args, want, err)
		}
	}
}

package main

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
)

// groupSettings needs Thermocline's brokers, which know the defaults and the bounds.
func groupSettings(t *testing.T) {
	const limit = "share.delivery.count.limit"
	expect := func(flags string, want groupSetting) {
		t.Helper()
		var settings []groupSetting
		out := mustCLI(t, "", strings.Fields("group config workers -o json "+flags)...)
		if err := json.Unmarshal([]byte(out), &settings); err != nil || !slices.Contains(settings, want) {
			t.Errorf("%s: expected %+v, found %s", flags, want, out)
		}
	}

	expect("", groupSetting{Name: limit, Value: "5"})
	expect("--set "+limit+"=3", groupSetting{Name: limit, Value: "3", Own: true})

	expectError(t, "group config workers --set "+limit+"=1000", limit)
	expectError(t, "group config workers --set share.colour=red", "share.colour")
	expectError(t, "group config workers --reset share.colour", "no setting")

	expect("--reset "+limit, groupSetting{Name: limit, Value: "5"})
}

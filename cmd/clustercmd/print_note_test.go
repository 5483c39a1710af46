package clustercmd

import (
	"testing"

	"thermocline/metadata"
	"thermocline/metadata/controller"
)

func TestAShardsNoteNamesItsChange(t *testing.T) {
	for want, report := range map[string]controller.ShardReport{
		"-":                                  {Leaving: metadata.NoBroker, Joining: metadata.NoBroker},
		"broker 2 joins":                     {Leaving: metadata.NoBroker, Joining: 2},
		"broker 2 rejoins":                   {Leaving: 2, Joining: 2},
		"a replica moves from broker 1 to 2": {Leaving: 1, Joining: 2},
	} {
		if found := note(report); found != want {
			t.Errorf("expected %q, found %q", want, found)
		}
	}
}

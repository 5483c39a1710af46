package metadata_test

import (
	"maps"
	"testing"

	"thermocline/metadata"
)

func TestOnlyAKeptDefaultThatRemovesMoreThanTheFileIsNamed(t *testing.T) {
	restored := metadata.Restoration{Defaults: `{"log.retention.ms":"1000"}`}
	kept := map[string]string{"log.retention.ms": "1000"}

	for name, c := range map[string]struct{ all, file, expected map[string]string }{
		"the file was raised":          {kept, map[string]string{"log.retention.hours": "-1"}, kept},
		"the file keeps less":          {kept, map[string]string{"log.retention.ms": "10"}, nil},
		"nothing was kept":             {nil, map[string]string{"log.retention.ms": "-1"}, nil},
		"somebody has set another one": {map[string]string{"log.retention.ms": "2000"}, map[string]string{"log.retention.ms": "-1"}, nil},
	} {
		if found := metadata.KeptDefaultsThatUndercut(restored, c.all, c.file); !maps.Equal(found, c.expected) {
			t.Errorf("%s: expected %v, found %v", name, c.expected, found)
		}
	}
}

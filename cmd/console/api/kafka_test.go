package api

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// By id, a broker that hangs makes a group look as if it had no offsets.
func TestOffsetsAreFetchedByName(t *testing.T) {
	var c call
	defer c.hangUp()

	versions := c.kafka().OptValue(kgo.MaxVersions).(*kversion.Versions)
	if newest, _ := versions.LookupMaxKeyVersion(kmsg.OffsetFetch.Int16()); newest != 9 {
		t.Errorf("expected version 9 of OffsetFetch, the last with topics' names, found %d", newest)
	}
}

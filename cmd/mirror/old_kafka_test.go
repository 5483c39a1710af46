package mirror

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The responses in these tests are those of Kafka 1.1.1, 2.3.1 and 2.8.2 with ZooKeeper.

func TestValuesThatOnlyOlderKafkasTakeAreCopied(t *testing.T) {
	for _, test := range []struct{ name, there, here string }{
		{"retention.ms", "-2", "-1"},
		{"retention.ms", "-1000", "-1"},
		{"retention.ms", "0", "0"},
		{"segment.ms", "0", "1"},
	} {
		from := config{test.name: {Value: &test.there, Source: kmsg.ConfigSourceDynamicTopicConfig}}
		from.translate()

		changes, leftOut := (&topic{fromConfig: from}).settingsToCopy()
		if len(changes) != 1 || *changes[0].Value != test.here {
			t.Errorf("%s=%s: expected it to be copied as %s, found %d changes, and %q left out", test.name, test.there, test.here, len(changes), leftOut)
		}
	}
}

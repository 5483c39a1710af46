package mirror

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestASourceWhoseCleanerIsOffIsRefused(t *testing.T) {
	for _, c := range []struct {
		name, value    string
		code           int16
		compacted      bool
		refuses, warns bool
	}{
		{name: "log.cleaner.enable", value: "true", compacted: true},
		{name: "log.cleaner.enable", value: "false"},
		{name: "log.cleaner.enable", value: "false", compacted: true, refuses: true},
		{name: "log.cleaner.threads", value: "0", compacted: true, refuses: true},
		{code: kerr.ClusterAuthorizationFailed.Code, compacted: true, warns: true},
		{code: kerr.InvalidRequest.Code, compacted: true, warns: true},
	} {
		source := withDefaults(t, "source", func(broker int32) (r kmsg.DescribeConfigsResponseResource) {
			if broker == 2 {
				r.ErrorCode = c.code
				r.Configs = []kmsg.DescribeConfigsResponseResourceConfig{{Name: c.name, Value: &c.value}}
			}
			return r
		})

		var said strings.Builder
		m := &mirror{source: source, say: voice{out: &said, held: map[string]time.Time{}}}
		s := &survey{fromBrokers: []int32{0, 1, 2}, pairs: []*pair{{compacted: c.compacted}}}
		m.checkCleaner(t.Context(), s)

		refuses := strings.Contains(fmt.Sprint(s.list), "its log cleaner is off")
		if refuses != c.refuses || len(s.list) > 0 != c.refuses || said.Len() > 0 != c.warns {
			t.Errorf("%+v: found %v and %q", c, s.list, &said)
		}
	}
}

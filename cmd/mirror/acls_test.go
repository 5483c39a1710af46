package mirror

import (
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

func TestALaterCutOverNamesTheACLsThatItDoesNotCopy(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "", 0)

	allow := func(pattern kadm.ACLPattern, name string) {
		created, err := s.source.CreateACLs(s.ctx, kadm.NewACLs().Topics(name).ResourcePatternType(pattern).Allow("User:app").AllowHosts("*").Operations(kadm.OpRead))
		must(t, err)
		must(t, created[0].Err)
	}
	cutOver := func(topics string, expected ...string) {
		t.Helper()
		var out strings.Builder
		m := s.mirror(topics)
		m.ACLs, m.say.out = true, &out
		must(t, cuttingOver{m}.cutOver(s.ctx, 0, nil))

		isLacking := func(acl string) bool { return !strings.Contains(out.String(), acl+". It is not copied") }
		if slices.ContainsFunc(expected, isLacking) || strings.Count(out.String(), "only the source has the ACL") != len(expected) {
			t.Errorf("expected warnings for %v, found:\n%s", expected, &out)
		}
	}

	allow(kadm.ACLPatternPrefixed, "not-there-yet")
	allow(kadm.ACLPatternLiteral, s.second)
	cutOver(s.first)

	allow(kadm.ACLPatternLiteral, s.first)
	cutOver(s.first+"|"+s.second, `LITERAL TOPIC "first"`)
	cutOver(".*", `LITERAL TOPIC "first"`, `PREFIXED TOPIC "not-there-yet"`)
}

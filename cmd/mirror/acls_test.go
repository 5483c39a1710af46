package mirror

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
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

func TestAnACLThatWasRevokedAfterItsCutOverDoesNotComeBack(t *testing.T) {
	for name, c := range map[string]struct {
		pattern         kadm.ACLPattern
		on, exclude     string
		deleted, needed bool
	}{
		"a prefix":                       {pattern: kadm.ACLPatternPrefixed, on: "app.fi"},
		"a prefix of an excluded topic":  {pattern: kadm.ACLPatternPrefixed, on: "app.fi", exclude: "app.first"},
		"a topic that is gone in source": {pattern: kadm.ACLPatternLiteral, on: "app.first", deleted: true},
		"a prefix of a mirror too":       {pattern: kadm.ACLPatternPrefixed, on: "app.", needed: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSweep(t, startBroker(t), startBroker(t), "app.", 0)

			var out strings.Builder
			isThereAfter := func(topics, exclude string) bool {
				m := s.mirror(topics)
				m.ACLs, m.say.out = true, &out
				must(t, m.Exclude.Set(exclude))
				must(t, cuttingOver{m}.cutOver(s.ctx, 0, nil))

				rules, err := s.target.rules(s.ctx)
				must(t, err)
				return len(rules) > 0
			}

			acl := kadm.NewACLs().Topics(c.on).ResourcePatternType(c.pattern).Allow("User:app").AllowHosts("*").Operations(kadm.OpWrite)
			_, err := s.source.CreateACLs(s.ctx, acl)
			must(t, err)
			if !isThereAfter(s.first, "") {
				t.Fatal("expected the ACL to be copied with its topic")
			}

			_, err = s.target.DeleteACLs(s.ctx, acl)
			must(t, err)
			if c.deleted {
				_, err = s.source.DeleteTopic(s.ctx, s.first)
				must(t, err)
			}

			back := isThereAfter(".*", c.exclude)
			named := strings.Contains(out.String(), "only the source has the ACL")
			if back != c.needed || named == c.needed {
				t.Errorf("expected it copied: %v, or else named. Found it copied: %v, and:\n%s", c.needed, back, &out)
			}
		})
	}
}

// beforeReading is a hook that does something once, before the first answer to a kind of request is used.
type beforeReading struct {
	key  kmsg.Key
	once sync.Once
	do   func()
}

func (b *beforeReading) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == b.key.Int16() {
		b.once.Do(b.do)
	}
}

func TestARevokedACLDoesNotComeBackWhileItsTopicIsDeletedInTheSource(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "", 0)
	must(t, cuttingOver{s.mirror(s.first)}.cutOver(s.ctx, 0, nil))

	_, err := s.source.CreateACLs(s.ctx, kadm.NewACLs().Topics(s.first).ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:app").AllowHosts("*").Operations(kadm.OpWrite))
	must(t, err)

	// A survey lists the source's topics, then the target's, and then asks for their settings.
	deletion := &beforeReading{key: kmsg.Metadata, do: func() {
		if _, err := s.source.DeleteTopic(s.ctx, s.first); err != nil {
			t.Error(err)
		}
	}}
	m := s.mirror(".*")
	m.ACLs = true
	m.target = connect(t, s.target.raw.OptValue(kgo.SeedBrokers).([]string)[0], kgo.WithHooks(deletion))
	r := m.round(s.ctx, false)

	rules, err := s.target.rules(s.ctx)
	must(t, err)
	if len(rules) > 0 || len(r.mirrors) != 1 {
		t.Errorf("expected one mirror and no ACL, found %v and %v", names(r.mirrors), rules)
	}
}

func TestOnlyACLsAboutAnOpenTopicAreWithheld(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "app.", 0)
	must(t, cuttingOver{s.mirror(s.first)}.cutOver(s.ctx, 0, nil))
	found := &survey{inTarget: []string{s.first, s.second}, mirrors: []*topic{{name: s.second}}}

	on := func(name string, pattern kmsg.ACLResourcePatternType, permission kmsg.ACLPermissionType) rule {
		return rule{resource: kmsg.ACLResourceTypeTopic, name: name, pattern: pattern, permission: permission}
	}
	inGroup := func(r rule) rule {
		r.resource = kmsg.ACLResourceTypeGroup
		return r
	}
	const literal, prefix = kmsg.ACLResourcePatternTypeLiteral, kmsg.ACLResourcePatternTypePrefixed
	const allow, deny = kmsg.ACLPermissionTypeAllow, kmsg.ACLPermissionTypeDeny

	for name, copied := range map[string]map[rule]bool{
		"on each topic":          {on(s.first, literal, allow): false, on(s.first, literal, deny): false, on(s.second, literal, allow): true, on(s.second, literal, deny): true},
		"on both":                {on("app.", prefix, deny): true, on("*", literal, deny): true},
		"beside a new prefix":    {on(s.first, literal, deny): true, on("app.", prefix, allow): true},
		"beside a rule for all":  {on(s.first, literal, deny): true, on("*", literal, allow): true},
		"beside a narrower one":  {on("app.f", prefix, deny): true, on("app.future", literal, allow): true},
		"on a group of its name": {inGroup(on(s.first, literal, allow)): true, inGroup(on("app.f", prefix, deny)): true},
	} {
		from := map[rule]bool{}
		for r := range copied {
			from[r] = true
		}
		must(t, s.mirror("").withhold(s.ctx, found, from, nil))

		for r, want := range copied {
			if from[r] != want {
				t.Errorf("%s: expected %v to be copied: %v", name, r, want)
			}
		}
	}
}

// The prefix is copied for app.orders, and opens app.salaries too.
func TestAnACLThatDeniesIsCopiedFirstAlsoIfItsTopicIsLeftOut(t *testing.T) {
	allow := rule{kmsg.ACLResourceTypeTopic, kmsg.ACLResourcePatternTypePrefixed, "app.", "User:app", "*", kmsg.ACLOperationRead, kmsg.ACLPermissionTypeAllow}
	deny := rule{kmsg.ACLResourceTypeTopic, kmsg.ACLResourcePatternTypeLiteral, "app.salaries", "User:app", "*", kmsg.ACLOperationRead, kmsg.ACLPermissionTypeDeny}

	m, s := newTestMirror(t, withRules(t, allow, deny), withRules(t), "app.orders", ""), &survey{mirrors: []*topic{{name: "app.orders"}}}
	m.ACLs = true

	from, to, err := m.rules(t.Context(), s)
	must(t, err)
	if due := without(from, to); !slices.Equal(due, []rule{deny, allow}) {
		t.Errorf("expected the one that denies, and then the one that allows, found %v", due)
	}
}

// withRules returns a Kafka that has these ACLs.
func withRules(t *testing.T, rules ...rule) *cluster {
	return faked(t, "c", kmsg.DescribeACLs, func(kmsg.Request) kmsg.Response {
		resp := &kmsg.DescribeACLsResponse{}
		for _, r := range rules {
			resp.Resources = append(resp.Resources, kmsg.DescribeACLsResponseResource{
				ResourceType: r.resource, ResourceName: r.name, ResourcePatternType: r.pattern,
				ACLs: []kmsg.DescribeACLsResponseResourceACL{{Principal: r.principal, Host: r.host, Operation: r.operation, PermissionType: r.permission}},
			})
		}
		return resp
	})
}

func TestATopicWhoseSettingsFailDoesNotPassForOneThatHasNotMoved(t *testing.T) {
	for refusal, fails := range map[*kerr.Error]bool{
		kerr.TopicAuthorizationFailed: false,
		kerr.UnknownTopicOrPartition:  false,
		kerr.UnknownServerError:       true,
	} {
		target := faked(t, "target", kmsg.DescribeConfigs, func(kmsg.Request) kmsg.Response {
			return &kmsg.DescribeConfigsResponse{Resources: []kmsg.DescribeConfigsResponseResource{{ResourceName: "t", ErrorCode: refusal.Code}}}
		})

		if moved, err := target.movedAmong(t.Context(), []string{"t"}); len(moved) > 0 || (err != nil) != fails {
			t.Errorf("%v: expected a failure: %t, found %v and %v", refusal, fails, moved, err)
		}

		from := map[rule]bool{{resource: kmsg.ACLResourceTypeTopic, name: "t", permission: kmsg.ACLPermissionTypeAllow}: true}
		if err := (&mirror{target: target}).withhold(t.Context(), &survey{inTarget: []string{"t"}}, from, nil); (err != nil) != fails {
			t.Errorf("%v: expected its ACL to fail: %t, found %v", refusal, fails, err)
		}
	}
}

func TestAnACLForARangeOfAddressesHoldsUpTheCutOver(t *testing.T) {
	t.Parallel()
	target := startBroker(t)

	for name, c := range map[string]struct {
		level   int16
		host    string
		refused bool
	}{
		"a range in Kafka 4.4":              {33, "10.0.0.0/8", true},
		"a range at the first level for it": {32, "10.0.0.0/8", true},
		"an address in Kafka 4.4":           {33, "10.0.0.1", false},
		"a range that Kafka 4.3 ignores":    {30, "10.0.0.0/8", false},
	} {
		var fake *kfake.Cluster
		source := faked(t, "source", kmsg.DescribeACLs, func(kmsg.Request) kmsg.Response {
			return &kmsg.DescribeACLsResponse{Resources: []kmsg.DescribeACLsResponseResource{{
				ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "t", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
				ACLs: []kmsg.DescribeACLsResponseResourceACL{{Principal: "User:*", Host: c.host, Operation: kmsg.ACLOperationAll, PermissionType: kmsg.ACLPermissionTypeDeny}},
			}}}
		}, func(made *kfake.Cluster) { fake = made })

		versions, err := kmsg.NewPtrApiVersionsRequest().RequestWith(t.Context(), source.raw)
		must(t, err)
		versions.SupportedFeatures = []kmsg.ApiVersionsResponseSupportedFeature{{Name: "metadata.version", MaxVersion: c.level}}
		fake.ControlKey(kmsg.ApiVersions.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
			fake.KeepControl()
			resp := *versions
			resp.SetVersion(req.GetVersion())
			return &resp, nil, true
		})

		m, s := newTestMirror(t, source, target, "t", ""), &survey{}
		m.ACLs = true
		for range 2 {
			must(t, m.followACLs(t.Context(), s))
		}
		if found := s.first(); len(found) > 0 {
			t.Errorf("%s: expected the copying to go on, found %v", name, found)
		}

		m.checkDefaults(t.Context(), s)
		found := s.first()
		if named := strings.Count(fmt.Sprint(found), "from "+c.host) == 1; named != c.refused || (len(found) > 0) != c.refused {
			t.Errorf("%s: expected a refusal that names it once: %v, found %v", name, c.refused, found)
		}
	}
}

// withACLsFrom returns a Kafka whose topic t has the same ACL for each of the hosts.
func withACLsFrom(t *testing.T, hosts ...string) *cluster {
	return faked(t, "source", kmsg.DescribeACLs, func(kmsg.Request) kmsg.Response {
		on := kmsg.DescribeACLsResponseResource{ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "t", ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral}
		for _, host := range hosts {
			on.ACLs = append(on.ACLs, kmsg.DescribeACLsResponseResourceACL{
				Principal: "User:app", Host: host, Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow,
			})
		}
		return &kmsg.DescribeACLsResponse{Resources: []kmsg.DescribeACLsResponseResource{on}}
	})
}

func TestAnACLThatMatchesNobodyInKafkaHoldsUpTheCutOver(t *testing.T) {
	t.Parallel()
	target := startBroker(t)

	// The spellings are those of Java's InetAddress.getHostAddress.
	for hosts, spelling := range map[string]string{
		"::1":                            "0:0:0:0:0:0:0:1",
		"2001:DB8:0:0:0:0:0:00a":         "2001:db8:0:0:0:0:0:a",
		"::ffff:10.0.0.1":                "10.0.0.1",
		"fe80::1%1":                      "fe80:0:0:0:0:0:0:1%1",
		"::1 0:0:0:0:0:0:0:1":            "",
		"* 10.0.0.1 localhost 010.0.0.1": "",
	} {
		m, s := newTestMirror(t, withACLsFrom(t, strings.Fields(hosts)...), target, "t", ""), &survey{}
		m.ACLs = true
		must(t, m.followACLs(t.Context(), s))

		m.checkDefaults(t.Context(), s)
		found := s.first()
		if refused := spelling != ""; (len(found) > 0) != refused || refused && !strings.Contains(fmt.Sprint(found), "that address as "+spelling+":") {
			t.Errorf("%s: expected a refusal only for another spelling (%q), found %v", hosts, spelling, found)
		}
	}
}

func TestAnotherThermoclineMaySpellAHostInAnyWay(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "", 0)

	_, err := s.source.CreateACLs(s.ctx, kadm.NewACLs().Topics(s.first).ResourcePatternType(kadm.ACLPatternLiteral).Allow("User:app").AllowHosts("::1").Operations(kadm.OpRead))
	must(t, err)

	m := s.mirror(s.first)
	m.ACLs = true
	must(t, cuttingOver{m}.cutOver(s.ctx, 0, nil))
}

func TestNoCopyBeginsWithoutItsACLs(t *testing.T) {
	for name, c := range map[string]struct{ superUsers, hosts string }{
		"the target allows everything": {"", "*"},
		"the target refuses an ACL":    {"User:ANONYMOUS", strings.Repeat("long", 2000)},
		"it takes the ACL after that":  {"User:ANONYMOUS", strings.Repeat("long", 2000) + " short"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			source, target := withACLsFrom(t, strings.Fields(c.hosts)...), startBrokerWith(t, map[string]string{"super.users": c.superUsers})
			write := func(topic string) { must(t, source.raw.ProduceSync(t.Context(), &kgo.Record{Topic: topic}).FirstErr()) }

			_, err := source.CreateTopic(t.Context(), 1, 1, nil, "begun")
			must(t, err)
			write("begun")

			m := newTestMirror(t, source, target, "t|begun", "")
			must(t, m.catchUp(t.Context()))

			write("begun")
			write("t")
			m.ACLs = true
			r := m.round(t.Context(), false)

			ends, err := target.ListEndOffsets(t.Context(), "begun", "t")
			must(t, err)
			if begun, held := ends["begun"][0].Offset, ends["t"][0].Offset; r.whole || begun != 2 || held != 0 {
				t.Errorf("expected a failure, 2 records in the copy that had begun, and none in the other. Found %.300v, %d and %d", r.first(), begun, held)
			}
		})
	}
}

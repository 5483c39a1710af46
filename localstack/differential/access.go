package differential

import (
	"cmp"
	"fmt"
	"maps"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/quota"
)

// Guard gives a broker an authorizer, and a listener where users log in by PLAIN. The zero value
// gives neither.
type Guard struct {
	Port int
	Open bool // allow.everyone.if.no.acl.found
}

// users are who logs in, each from an address of his own, all with one password.
var users = map[string]string{"ann": "127.0.0.1", "bob": "127.0.0.2", "eve": "127.0.0.3"}

const password = "the same for all"

func (g Guard) addr() string { return fmt.Sprint("127.0.0.1:", g.Port) }

func (g Guard) listener() string {
	if g.Port == 0 {
		return ""
	}
	return "SASL_PLAINTEXT://" + g.addr()
}

// settings are those that both sides have.
func (g Guard) settings() map[string]string {
	s := maps.Clone(sameSettings)
	if g.Port != 0 {
		s["authorizer.class.name"], s["super.users"] = "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "User:ANONYMOUS"
		s["allow.everyone.if.no.acl.found"], s["sasl.enabled.mechanisms"] = strconv.FormatBool(g.Open), "PLAIN"
	}
	return s
}

func kafkaUsers() string {
	config := "org.apache.kafka.common.security.plain.PlainLoginModule required"
	for name := range users {
		config += fmt.Sprintf(" user_%s=%q", name, password)
	}
	return config + ";"
}

// As is the side for a user's requests: a connection of his own.
func (s *Side) As(user string) *Side {
	if user == "" {
		return s
	}
	if s.users == nil {
		s.users = map[string]*Side{}
	}
	if s.users[user] == nil {
		s.users[user] = &Side{Name: s.Name, Addr: s.guard.addr(), user: user}
	}
	return s.users[user]
}

func (s *Side) logIn() error {
	if s.user == "" {
		return nil
	}
	_, noHandshake := s.exchange(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
	resp, err := s.exchange(&kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00" + s.user + "\x00" + password)})
	if err = cmp.Or(noHandshake, err); err == nil {
		err = kerr.ErrorForCode(resp.(*kmsg.SASLAuthenticateResponse).ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("%s: %s cannot log in: %v", s.Name, s.user, err)
	}
	return nil
}

// accessKey names the elements of answers about ACLs and quotas, which no one field does, and
// refusals that Kafka tells in another order.
func (s *Side) accessKey(element any) (string, bool) {
	switch e := element.(type) {
	case kmsg.CreateTopicsResponseTopic:
		return e.Topic, true
	case kmsg.DeleteTopicsResponseTopic:
		return "hidden " + s.topicOf(e.TopicID), e.Topic == nil && e.ErrorCode == kerr.TopicAuthorizationFailed.Code
	case kmsg.DescribeACLsResponseResource:
		return fmt.Sprint(e.ResourceType, e.ResourcePatternType, " ", e.ResourceName), true
	case kmsg.DescribeACLsResponseResourceACL:
		return fmt.Sprint(e.PermissionType, e.Operation, " ", e.Principal, " ", e.Host), true
	case kmsg.DeleteACLsResponseResultMatchingACL:
		return acl.Deleted(e).String(), true
	case kmsg.DescribeClientQuotasResponseEntryEntity:
		return e.Type, true
	case kmsg.AlterClientQuotasResponseEntryEntity:
		return e.Type, true
	case kmsg.DescribeClientQuotasResponseEntry:
		var entity quota.Entity
		for _, p := range e.Entity {
			_ = entity.Add(p.Type, quota.PartOf(p.Name)) // its fields are compared all the same
		}
		return entity.String(), true
	}
	return "", false
}

// The makers of requests about ACLs and quotas. newRules replace all.
var (
	accessMakers = []maker{
		{key: 29, min: 1, max: 3, weight: 3, reads: true, make: func(g *generator) kmsg.Request { return describeACLs(aclFilter(g)) }},
		{key: 30, min: 1, max: 3, weight: 2, make: oddACLs},
		{key: 31, min: 1, max: 3, weight: 2, make: func(g *generator) kmsg.Request {
			return &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{aclFilter(g), aclFilter(g)}}
		}},
		{key: 48, max: 1, weight: 3, reads: true, make: func(g *generator) kmsg.Request {
			req := g.describeQuotas().(*kmsg.DescribeClientQuotasRequest)
			req.Strict = g.one(2)
			return req
		}},
		{key: 49, max: 1, weight: 5, make: alterQuotas},
	}
	everyACL = kmsg.DeleteACLsRequestFilter{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1}
	newRules = []maker{
		{key: 31, min: 1, max: 3, weight: 1, make: func(*generator) kmsg.Request {
			return &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{everyACL}}
		}},
		{key: 30, min: 1, max: 3, weight: 1, make: func(g *generator) kmsg.Request {
			req := kmsg.NewPtrCreateACLsRequest()
			for range pick(g, 5, 30, 60, 100) {
				req.Creations = append(req.Creations, someRule(g).Creation())
			}
			return req
		}},
	}
)

// someRule is about what requests name.
func someRule(g *generator) acl.Rule {
	w := g.world
	topic := acl.Topic(pick(g, g.newName(), g.topic().Name, pick(g, w.stills()...), pick(g, w.ledgers()...)))
	r := acl.Rule{
		Resource: pick(g, topic, topic, acl.Group(w.Prefix+pick(g, groupNames...)), acl.TransactionalID(pick(g, w.transactionalIDs()...)), acl.Cluster),
		Pattern:  acl.Literal, Principal: "User:" + pick(g, "ann", "bob", "*", "*"), Host: pick(g, "*", "*", "*", users["ann"], users["bob"]),
		Operation:  pick(g, acl.All, pick(g, acl.Read, acl.Write), acl.Read+acl.Operation(g.rng.IntN(10)), acl.Read+acl.Operation(g.rng.IntN(10))),
		Permission: pick(g, acl.Allow, acl.Allow, acl.Allow, acl.Allow, acl.Allow, acl.Deny),
	}
	switch name := &r.Resource.Name; {
	case r.Resource == acl.Cluster || g.one(3):
	case g.one(3):
		*name = acl.Wildcard
	default:
		r.Pattern, *name = acl.Prefixed, (*name)[:1+g.rng.IntN(len(*name))]
	}
	return r
}

// oddACLs asks for a sound ACL, and for one that may be none.
func oddACLs(g *generator) kmsg.Request {
	odd := someRule(g).Creation()
	switch g.rng.IntN(4) {
	case 0:
		odd.ResourceName = pick(g, "", "*")
	case 1:
		odd.Principal = pick(g, "ann", "Group:ann", "*")
	case 2:
		odd.ResourceType, odd.Host = pick[kmsg.ACLResourceType](g, 4, 6, 7), pick(g, "*", "localhost")
	}
	return &kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{someRule(g).Creation(), odd}}
}

func aclFilter(g *generator) kmsg.DeleteACLsRequestFilter {
	r := someRule(g)
	return kmsg.DeleteACLsRequestFilter{
		ResourceType: pick(g, 1, r.Resource.Type), ResourceName: pick(g, nil, &r.Resource.Name, &r.Resource.Name), ResourcePatternType: pick(g, 1, 2, 2, r.Pattern),
		Principal: pick(g, nil, &r.Principal), Host: pick(g, nil, &r.Host), Operation: pick(g, 1, 1, r.Operation), PermissionType: pick(g, 1, r.Permission),
	}
}

func describeACLs(f kmsg.DeleteACLsRequestFilter) kmsg.Request {
	return &kmsg.DescribeACLsRequest{
		Version: 3, ResourceType: f.ResourceType, ResourceName: f.ResourceName, ResourcePatternType: f.ResourcePatternType,
		Principal: f.Principal, Host: f.Host, Operation: f.Operation, PermissionType: f.PermissionType,
	}
}

// alterQuotas sets rates so high that nobody is throttled.
func alterQuotas(g *generator) kmsg.Request {
	var e kmsg.AlterClientQuotasRequestEntry
	kinds := []string{"producer_byte_rate", "consumer_byte_rate", "request_percentage", "controller_mutation_rate", "connection_creation_rate"}
	for typ := range strings.FieldsSeq(pick(g, "user", "client-id", "user client-id", "ip", pick(g, "", "planet", "user ip"))) {
		name := pick(g, "x", "CN=a b,O=*")
		if typ == "ip" {
			name, kinds = "10.0.0.1", kinds[3:]
		}
		e.Entity = append(e.Entity, kmsg.AlterClientQuotasRequestEntryEntity{Type: typ, Name: pick(g, nil, &name, &name)})
	}
	for range pick(g, 1, 1, 2) {
		e.Ops = append(e.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: pick(g, kinds...), Value: pick(g, 1e9, 2e9, pick(g, 1e9+0.5, 1e10, 0, -1)), Remove: g.one(4)})
	}
	return &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{e}, ValidateOnly: g.one(8)}
}

package mirror

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata/settings"
)

// rule is one ACL.
type rule struct {
	resource              kmsg.ACLResourceType
	pattern               kmsg.ACLResourcePatternType
	name, principal, host string
	operation             kmsg.ACLOperation
	permission            kmsg.ACLPermissionType
}

// String says what the rule allows or denies.
func (r rule) String() string {
	return fmt.Sprintf("%v %v for %q from %s on %v %v %q", r.permission, r.operation, r.principal, r.host, r.pattern, r.resource, r.name)
}

// allowsOn tells whether the rule allows something on a topic, by its name or a prefix of that.
func (r rule) allowsOn(topic string) bool { return r.allows() && r.names(topic) }

// names is covers without the rules about all topics.
func (r rule) names(topic string) bool { return r.name != "*" && r.covers(topic) }

func (r rule) allows() bool { return r.permission == kmsg.ACLPermissionTypeAllow }

// covers tells whether the rule is about a topic, also as one of all.
func (r rule) covers(topic string) bool {
	switch {
	case r.resource != kmsg.ACLResourceTypeTopic:
		return false
	case r.pattern == kmsg.ACLResourcePatternTypePrefixed:
		return strings.HasPrefix(topic, r.name)
	}
	return r.name == topic || r.name == "*"
}

// rules lists all ACLs of a cluster.
func (c *cluster) rules(ctx context.Context) (map[rule]bool, error) {
	req := kmsg.NewPtrDescribeACLsRequest()
	req.ResourceType, req.ResourcePatternType = kmsg.ACLResourceTypeAny, kmsg.ACLResourcePatternTypeAny
	req.Operation, req.PermissionType = kmsg.ACLOperationAny, kmsg.ACLPermissionTypeAny
	resp, err := req.RequestWith(ctx, c.raw)
	if err != nil {
		return nil, err
	}
	all := map[rule]bool{}
	for _, r := range resp.Resources {
		for _, a := range r.ACLs {
			all[rule{r.ResourceType, r.ResourcePatternType, r.ResourceName, a.Principal, a.Host, a.Operation, a.PermissionType}] = true
		}
	}
	return all, refusedWith(resp.ErrorCode, resp.ErrorMessage)
}

// rules returns the source's ACLs, but for those about topics that are not being mirrored,
// and all of the target.
func (m *mirror) rules(ctx context.Context, s *survey) (from, to map[rule]bool, err error) {
	if !m.ACLs {
		return nil, nil, nil
	}
	if from, err = m.source.rules(ctx); errors.Is(err, kerr.SecurityDisabled) {
		return nil, nil, nil
	} else if err != nil {
		return nil, nil, fmt.Errorf("in the source (--acls=false leaves them out): %w", err)
	}
	maps.DeleteFunc(from, func(r rule, _ bool) bool { return !m.concerns(r, s) })
	if to, err = m.target.rules(ctx); errors.Is(err, kerr.SecurityDisabled) {
		if err = nil; len(from) > 0 {
			err = stuck("the source has some, and the target allows everything: set super.users there, or give --acls=false")
		}
	}
	if err == nil {
		err = m.withhold(ctx, s, from, to)
	}
	if err == nil {
		s.disputeSpellings(from)
		err = m.source.disputeRanges(ctx, s, from)
	}
	return from, to, err
}

// rangesLevel is the first metadata.version in which a host may be a range of addresses: that of Kafka 4.4 (KIP-1276).
const rangesLevel = 32

// disputeRanges notes the rules for ranges if the source applies them. The target stores such a rule, and it matches nobody.
func (c *cluster) disputeRanges(ctx context.Context, s *survey, rules map[rule]bool) error {
	ranges := slices.DeleteFunc(without(rules, nil), func(r rule) bool { return !strings.Contains(r.host, "/") })
	if len(ranges) == 0 {
		return nil
	}

	resp, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, c.raw)
	if err != nil {
		return err
	}

	hasRanges := func(f kmsg.ApiVersionsResponseSupportedFeature) bool {
		return f.Name == "metadata.version" && f.MaxVersion >= rangesLevel
	}
	if !slices.ContainsFunc(resp.SupportedFeatures, hasRanges) {
		return kerr.ErrorForCode(resp.ErrorCode)
	}

	for _, r := range ranges {
		s.disputeRule(stuck(fmt.Sprintf("the ACL %v has no effect here, where a host is one address: "+
			"replace it in the source with ACLs for single addresses or users, or set the ACLs here yourself and give --acls=false", r)))
	}
	return nil
}

// disputeSpellings notes the rules that match an address here, and nobody in Kafka, which compares hosts as texts.
func (s *survey) disputeSpellings(rules map[rule]bool) {
	if slices.ContainsFunc(slices.Concat(s.mirrors, s.moved), func(t *topic) bool { return t.fromConfig.isThermoclines() }) {
		return
	}

	for _, r := range without(rules, nil) {
		applied := r
		if applied.host = javaSpelling(r.host); !rules[applied] {
			s.disputeRule(stuck(fmt.Sprintf("the ACL %v takes effect here, and has none in Kafka, which writes that address as %s: "+
				"delete it in both clusters, add it with that spelling in the source, or set the ACLs here yourself and give --acls=false", r, applied.host)))
		}
	}
}

// javaSpelling writes an address as Kafka writes that of a client. Any other host stays as it is.
func javaSpelling(host string) string {
	address, err := netip.ParseAddr(host)
	if err != nil {
		return host
	}
	if address = address.Unmap(); address.Is4() {
		return address.String()
	}

	var groups []string
	for pair := range slices.Chunk(address.AsSlice(), 2) {
		groups = append(groups, fmt.Sprintf("%x", binary.BigEndian.Uint16(pair)))
	}

	text := strings.Join(groups, ":")
	if zone := address.Zone(); zone != "" {
		text += "%" + zone
	}
	return text
}

func (s *survey) disputeRule(dispute error) {
	if !slices.Contains(s.disputes, dispute) { // A survey's ACLs may be listed twice.
		s.disputes = append(s.disputes, dispute)
	}
}

// withhold takes out of from what the target lacks for topics that have been cut over. What allows may have been revoked
// there. What denies may be meant for the source alone, to stop producers that have stayed behind.
// What a mirror needs too is left in, and so is what denies beside a new rule that allows.
func (m *mirror) withhold(ctx context.Context, s *survey, from, to map[rule]bool) error {
	mirrored := names(slices.Concat(s.mirrors, s.missing))
	unneeded := slices.DeleteFunc(without(from, to), func(r rule) bool { return slices.ContainsFunc(mirrored, r.names) })

	// The survey does not know that a topic has moved if it is left out, or if the source has deleted it or fails to describe it.
	concerned := slices.DeleteFunc(slices.Clone(s.inTarget), func(topic string) bool {
		return !slices.ContainsFunc(unneeded, func(r rule) bool { return r.names(topic) })
	})
	moved, err := m.target.movedAmong(ctx, concerned)
	if err != nil {
		return err
	}
	moved = append(moved, names(s.moved)...)

	for _, r := range unneeded {
		if slices.ContainsFunc(moved, r.allowsOn) {
			delete(from, r)
		}
	}

	granted := slices.DeleteFunc(without(from, to), func(r rule) bool { return !r.allows() })
	for _, r := range unneeded {
		if !r.allows() && slices.ContainsFunc(moved, r.names) && !slices.ContainsFunc(granted, r.overlaps) {
			delete(from, r)
		}
	}
	return nil
}

// overlaps tells whether two rules can be about the same topic.
func (r rule) overlaps(other rule) bool {
	return r.resource == other.resource && (r.covers(other.name) || other.covers(r.name))
}

// movedAmong returns those topics of the target that are known to have been cut over. Its user needs no rights on them.
func (c *cluster) movedAmong(ctx context.Context, topics []string) (moved []string, _ error) {
	for some := range slices.Chunk(topics, namesAtOnce) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, topic := range some {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: []string{settings.MirrorOf, settings.EpochBase},
			})
		}

		resp, err := req.RequestWith(ctx, c.raw)
		if err != nil {
			return nil, err
		}

		for _, r := range resp.Resources {
			// After any other failure the topic may well have been cut over.
			err := refusedWith(r.ErrorCode, r.ErrorMessage)
			if err != nil && !errors.Is(err, kerr.TopicAuthorizationFailed) && !errors.Is(err, kerr.UnknownTopicOrPartition) {
				return nil, fmt.Errorf("settings of %s in the target: %w", r.ResourceName, err)
			}

			own := map[string]bool{}
			for _, setting := range r.Configs {
				own[setting.Name] = setting.Source == kmsg.ConfigSourceDynamicTopicConfig
			}
			if own[settings.EpochBase] && !own[settings.MirrorOf] {
				moved = append(moved, r.ResourceName)
			}
		}
	}
	return moved, nil
}

// concerns tells whether a rule is to be copied, unless it is withheld. What denies always is: a rule for a prefix
// would allow more without it.
func (m *mirror) concerns(r rule, s *survey) bool {
	switch {
	case r.resource != kmsg.ACLResourceTypeTopic || r.permission == kmsg.ACLPermissionTypeDeny || r.name == "*":
		return true
	case r.pattern == kmsg.ACLResourcePatternTypeLiteral:
		_, moved := slices.BinarySearchFunc(s.moved, r.name, func(t *topic, name string) int { return strings.Compare(t.name, name) })
		return m.named(r.name) && !moved
	}
	return m.named(r.name) || slices.ContainsFunc(s.mirrors, func(t *topic) bool { return strings.HasPrefix(t.name, r.name) })
}

// without lists the rules of a that b lacks, those that deny first.
func without(a, b map[rule]bool) []rule {
	list := slices.DeleteFunc(slices.Collect(maps.Keys(a)), func(r rule) bool { return b[r] })
	slices.SortFunc(list, func(x, y rule) int { return int(x.permission - y.permission) })
	return list
}

// nameOwnRules names the ACLs that only the target has. They may have been revoked in the source since they were copied.
func nameOwnRules(m *mirror, s *survey, from, to map[rule]bool) {
	for _, r := range without(to, from) {
		if m.concerns(r, s) {
			m.say.once("only the target has the ACL %v", r)
		}
	}
}

// nameUncopiedRules names the ACLs that only the source has, and that no round will copy, since their topics are open here.
// They are not copied unasked: they may have been revoked here since.
func (m *mirror) nameUncopiedRules(ctx context.Context, s *survey) {
	if len(s.inTarget) == len(s.mirrors) {
		return
	}

	due, _, err := m.rules(ctx, s)
	if err != nil && len(s.mirrors) > 0 {
		return // The round, or --verify, has that error.
	}

	asIfMirrored := &survey{mirrors: slices.Concat(s.mirrors, s.moved)}
	from, to, err := m.rules(ctx, asIfMirrored)
	if err != nil {
		m.say.once("warning: ACLs are not compared for the topics that were cut over before: %v", err)
		return
	}

	for _, r := range without(from, to) {
		if len(s.mirrors)+len(s.missing) == 0 || !due[r] {
			m.say.once("warning: only the source has the ACL %v. It is not copied after a cut-over: if it is needed, add it with thermocline acl", r)
		}
	}
}

// followACLs creates the source's ACLs in the target. It deletes none, since nothing tells
// a copy from one that was made there; it names those that the source does not have.
func (m *mirror) followACLs(ctx context.Context, s *survey) error {
	from, to, err := m.rules(ctx, s)
	if err != nil {
		return err
	}
	nameOwnRules(m, s, from, to)

	s.rules = map[rule]bool{}
	maps.Copy(s.rules, from)
	maps.Copy(s.rules, to)

	for some := range slices.Chunk(without(from, to), namesAtOnce) {
		req := kmsg.NewPtrCreateACLsRequest()
		for _, r := range some {
			req.Creations = append(req.Creations, kmsg.CreateACLsRequestCreation{
				ResourceType: r.resource, ResourcePatternType: r.pattern, ResourceName: r.name,
				Principal: r.principal, Host: r.host, Operation: r.operation, PermissionType: r.permission,
			})
		}
		resp, err := req.RequestWith(ctx, m.target.raw)
		if err != nil {
			return err
		}
		for i, r := range resp.Results[:min(len(some), len(resp.Results))] {
			s.aclRefused = s.add(refusedWith(r.ErrorCode, r.ErrorMessage), "creating the ACL %v", some[i]) || s.aclRefused
		}
	}
	return nil
}

// holdEmptyCopies takes them out of a round that has failed to copy the ACLs. Without those, anybody might read
// their records here. The other copies go on, since their ACLs came before their first record.
func (m *mirror) holdEmptyCopies(s *survey) {
	s.pairs = slices.DeleteFunc(s.pairs, func(p *pair) bool {
		held := p.to.end == 0 && p.lag() > 0
		if held {
			m.say.once("partitions that are still empty here get no records until the ACLs have been copied (--acls=false leaves them out)")
		}
		return held
	})
}

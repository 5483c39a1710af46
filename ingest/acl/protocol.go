package acl

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Created is the rule that a request asks for.
func Created(c kmsg.CreateACLsRequestCreation) Rule {
	return Rule{Resource{c.ResourceType, c.ResourceName}, c.ResourcePatternType, c.Principal, c.Host, c.Operation, c.PermissionType}
}

// Creation asks for the rule.
func (r Rule) Creation() kmsg.CreateACLsRequestCreation {
	return kmsg.CreateACLsRequestCreation{
		ResourceType: r.Resource.Type, ResourceName: r.Resource.Name, ResourcePatternType: r.Pattern,
		Principal: r.Principal, Host: r.Host, Operation: r.Operation, PermissionType: r.Permission,
	}
}

// Deleted is the rule that an answer tells of.
func Deleted(m kmsg.DeleteACLsResponseResultMatchingACL) Rule {
	return Rule{Resource{m.ResourceType, m.ResourceName}, m.ResourcePatternType, m.Principal, m.Host, m.Operation, m.PermissionType}
}

// FilterOf is a request's filter.
func FilterOf(f kmsg.DeleteACLsRequestFilter) Filter {
	text := func(s *string) string {
		if s == nil {
			return AnyText
		}
		return strings.ToValidUTF8(*s, "\uFFFD")
	}
	return Filter{Resource{f.ResourceType, text(f.ResourceName)}, f.ResourcePatternType, text(f.Principal), text(f.Host), f.Operation, f.PermissionType}
}

// Described are the rules of an answer.
func Described(resp *kmsg.DescribeACLsResponse) (rules []Rule) {
	for _, r := range resp.Resources {
		for _, a := range r.ACLs {
			rules = append(rules, Rule{Resource{r.ResourceType, r.ResourceName}, r.ResourcePatternType, a.Principal, a.Host, a.Operation, a.PermissionType})
		}
	}
	return rules
}

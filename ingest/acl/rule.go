package acl

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Operation is what is done to a resource.
type Operation = kmsg.ACLOperation

// The operations. All is for rules: nobody asks for it.
const (
	All             = kmsg.ACLOperationAll
	Read            = kmsg.ACLOperationRead
	Write           = kmsg.ACLOperationWrite
	Create          = kmsg.ACLOperationCreate
	Delete          = kmsg.ACLOperationDelete
	Alter           = kmsg.ACLOperationAlter
	Describe        = kmsg.ACLOperationDescribe
	ClusterAction   = kmsg.ACLOperationClusterAction
	DescribeConfigs = kmsg.ACLOperationDescribeConfigs
	AlterConfigs    = kmsg.ACLOperationAlterConfigs
	IdempotentWrite = kmsg.ACLOperationIdempotentWrite

	// twoPhaseCommit is the last one that Kafka has (KIP-939).
	twoPhaseCommit Operation = 15
)

// How a rule names its resources, and what it says.
const (
	Literal  = kmsg.ACLResourcePatternTypeLiteral
	Prefixed = kmsg.ACLResourcePatternTypePrefixed
	Allow    = kmsg.ACLPermissionTypeAllow
	Deny     = kmsg.ACLPermissionTypeDeny
)

// Wildcard is every literal name and every host; Everybody is every principal.
const (
	Wildcard  = "*"
	Everybody = "User:*"
)

// Resource is something that rules are about. It need not exist.
type Resource struct {
	Type kmsg.ACLResourceType
	Name string
}

// Cluster is the one resource of its type.
var Cluster = Resource{kmsg.ACLResourceTypeCluster, "kafka-cluster"}

// Topic names a topic.
func Topic(name string) Resource { return Resource{kmsg.ACLResourceTypeTopic, name} }

// Group names a group.
func Group(name string) Resource { return Resource{kmsg.ACLResourceTypeGroup, name} }

// TransactionalID names a transactional id.
func TransactionalID(name string) Resource {
	return Resource{kmsg.ACLResourceTypeTransactionalId, name}
}

// String is as in "topic:orders".
func (r Resource) String() string { return strings.ToLower(r.Type.String()) + ":" + r.Name }

// Refusal is what a client is told that may not.
func (r Resource) Refusal() *kerr.Error {
	switch r.Type {
	case kmsg.ACLResourceTypeTopic:
		return kerr.TopicAuthorizationFailed
	case kmsg.ACLResourceTypeGroup:
		return kerr.GroupAuthorizationFailed
	case kmsg.ACLResourceTypeTransactionalId:
		return kerr.TransactionalIDAuthorizationFailed
	}
	return kerr.ClusterAuthorizationFailed
}

// Rule is one ACL.
type Rule struct {
	Resource   Resource
	Pattern    kmsg.ACLResourcePatternType
	Principal  string // as in "User:alice"
	Host       string // an IP address, or Wildcard
	Operation  Operation
	Permission kmsg.ACLPermissionType
}

// String is as in "ALLOW User:alice from * to READ PREFIXED topic:orders-".
func (r Rule) String() string {
	return fmt.Sprintf("%v %s from %s to %v %v %v", r.Permission, r.Principal, r.Host, r.Operation, r.Pattern, r.Resource)
}

// textMax bounds name, principal and host of a rule together, in bytes.
const textMax = 4096

// Check says why a rule cannot stand.
func (r Rule) Check() error {
	text := r.Resource.Name + " " + r.Principal + " " + r.Host
	switch {
	case Filter(r).Check() != nil, r.Resource.Type == kmsg.ACLResourceTypeAny, r.Operation == kmsg.ACLOperationAny,
		r.Permission == kmsg.ACLPermissionTypeAny, r.Pattern != Literal && r.Pattern != Prefixed:
		return errors.New("an ACL has one resource type and one operation, is literal or prefixed, and allows or denies")
	case r.Resource.Name == "":
		return errors.New("the resource's name is empty: write * for all")
	case r.Resource.Type == Cluster.Type && r.Resource != Cluster:
		return fmt.Errorf("the cluster's name is %s", Cluster.Name)
	case len(text) > textMax || !utf8.ValidString(text):
		return fmt.Errorf("name, principal and host are UTF-8, of %d bytes at most", textMax)
	case !strings.Contains(r.Principal, ":"):
		return fmt.Errorf("the principal has no type: write User:%s", r.Principal)
	}
	return nil
}

// Filter selects rules. Its numbers may be the protocol's Any, its texts AnyText. The pattern
// Match selects all rules that are about the named resource.
type Filter Rule

// AnyText is a filter's null. It is no UTF-8, and so in no rule.
const AnyText = "\xff"

// Check refuses numbers that the protocol does not have.
func (f Filter) Check() error {
	if f.Resource.Type < 1 || f.Resource.Type > kmsg.ACLResourceTypeUser || f.Pattern < 1 || f.Pattern > Prefixed ||
		f.Operation < 1 || f.Operation > twoPhaseCommit || f.Permission < 1 || f.Permission > Allow {
		return errors.New("resource type, pattern, operation or permission is not known")
	}
	return nil
}

// Matches tells whether the filter selects a rule.
func (f Filter) Matches(r Rule) bool {
	return f.matchesPattern(r.pattern()) && fits(f.Principal, AnyText, r.Principal) && fits(f.Host, AnyText, r.Host) &&
		fits(f.Operation, kmsg.ACLOperationAny, r.Operation) && fits(f.Permission, kmsg.ACLPermissionTypeAny, r.Permission)
}

func (f Filter) matchesPattern(p pattern) bool {
	name := f.Resource.Name
	switch {
	case !fits(f.Resource.Type, kmsg.ACLResourceTypeAny, p.Type):
		return false
	case f.Pattern != kmsg.ACLResourcePatternTypeMatch:
		return fits(f.Pattern, kmsg.ACLResourcePatternTypeAny, p.kind) && fits(name, AnyText, p.Name)
	case p.kind == Prefixed:
		return name == AnyText || strings.HasPrefix(name, p.Name)
	}
	return fits(name, AnyText, p.Name) || p.Name == Wildcard
}

func fits[T comparable](wanted, anything, is T) bool { return wanted == anything || wanted == is }

// pattern is the resources that a rule is about.
type pattern struct {
	Resource
	kind kmsg.ACLResourcePatternType
}

func (r Rule) pattern() pattern { return pattern{r.Resource, r.Pattern} }

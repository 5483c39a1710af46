package acl

import (
	"cmp"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Who is a principal, as in "User:alice", and the IP address that it comes from, as package
// net writes it.
type Who struct{ Principal, Host string }

// Options are the authorizer's settings.
type Options struct {
	SuperUsers    []string // super.users
	AllowEveryone bool     // allow.everyone.if.no.acl.found
}

// Authorizer decides by the rules that it has. It may be used from any goroutine. A decision
// allocates nothing, and takes a look-up for each length that prefixes have, however many
// rules there are. Nil is a cluster without authorization, where all is allowed.
type Authorizer struct {
	o       Options
	version atomic.Uint64

	mu       sync.RWMutex
	rules    map[pattern]map[string][]entry // by principal
	count    int
	prefixes map[int]int // how many rules have a prefix of a length
	lengths  []int       // its keys, in order
}

// entry is a rule with its host as connections have it: IPv6 has many spellings.
type entry struct {
	Rule
	host string
}

// New returns an authorizer without rules.
func New(o Options) *Authorizer {
	return &Authorizer{o: o, rules: map[pattern]map[string][]entry{}, prefixes: map[int]int{}}
}

// Allows tells whether somebody may do something to a resource.
func (a *Authorizer) Allows(who Who, op Operation, r Resource) bool {
	if a.exempts(who) {
		return true
	}
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.decide(who, op, pattern{r, Literal})
}

// AllowsSome tells whether there could be a resource of a type to which somebody may do
// something: who may write to any topic may have a producer id (KIP-679).
func (a *Authorizer) AllowsSome(who Who, op Operation, kind kmsg.ACLResourceType) bool {
	if a.Allows(who, op, Resource{Type: kind}) { // a name of which only wildcards and the default speak
		return true
	}
	a.mu.RLock()
	defer a.mu.RUnlock()
	for p, of := range a.rules {
		if p.Type == kind && len(of[who.Principal])+len(of[Everybody]) > 0 && a.decide(who, op, p) {
			return true
		}
	}
	return false
}

func (a *Authorizer) exempts(who Who) bool {
	return a == nil || slices.Contains(a.o.SuperUsers, who.Principal)
}

// verdict is what rules say; the larger one wins.
type verdict int8

const (
	noRule verdict = iota
	onlyOthers
	allowed
	denied
)

// decide judges by the rules that are about all of a pattern's resources.
func (a *Authorizer) decide(who Who, op Operation, p pattern) bool {
	v := max(a.judge(who, op, p), a.judge(who, op, pattern{Resource{p.Type, Wildcard}, Literal}))
	for _, n := range a.lengths {
		if n > len(p.Name) {
			break
		}
		v = max(v, a.judge(who, op, pattern{Resource{p.Type, p.Name[:n]}, Prefixed}))
	}
	return v == allowed || v == noRule && a.o.AllowEveryone
}

// judge is what the rules of one pattern say.
func (a *Authorizer) judge(who Who, op Operation, p pattern) verdict {
	of := a.rules[p]
	if of == nil {
		return noRule
	}
	v := onlyOthers
	for _, entries := range [...][]entry{of[who.Principal], of[Everybody]} {
		for i := range entries {
			switch e := &entries[i]; {
			case !fits(e.host, Wildcard, who.Host):
			case e.Permission == Deny && fits(e.Operation, All, op):
				return denied
			case e.Permission == Allow && implies(e.Operation, op):
				v = allowed
			}
		}
	}
	return v
}

// implies tells whether who is allowed one operation is allowed another.
func implies(granted, op Operation) bool {
	switch granted {
	case All, op:
		return true
	case Read, Write, Delete, Alter:
		return op == Describe
	}
	return granted == AlterConfigs && op == DescribeConfigs
}

// operationsOn are those that answers tell of.
var operationsOn = map[kmsg.ACLResourceType][]Operation{
	kmsg.ACLResourceTypeTopic:   {Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs},
	kmsg.ACLResourceTypeGroup:   {Read, Delete, Describe, DescribeConfigs, AlterConfigs},
	kmsg.ACLResourceTypeCluster: {Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite},
}

// Operations is what somebody may do to a topic, a group or the cluster: a bit for each
// operation's number (KIP-430). Who may not describe the resource is told nothing.
func (a *Authorizer) Operations(who Who, r Resource) (bits int32) {
	if !a.Allows(who, Describe, r) {
		return 0
	}
	for _, op := range operationsOn[r.Type] {
		if a.Allows(who, op, r) {
			bits |= 1 << op
		}
	}
	return bits
}

// Version rises with each change of the rules.
func (a *Authorizer) Version() uint64 { return a.version.Load() }

// Add puts a rule in force, unless it is.
func (a *Authorizer) Add(r Rule) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.find(r) >= 0 {
		return
	}
	e, p := entry{r, r.Host}, r.pattern()
	if ip, err := netip.ParseAddr(r.Host); err == nil {
		e.host = ip.Unmap().String()
	}
	if a.rules[p] == nil {
		a.rules[p] = map[string][]entry{}
	}
	a.rules[p][r.Principal] = append(a.rules[p][r.Principal], e)
	a.changed(p, 1)
}

// Remove ends a rule, if it is in force.
func (a *Authorizer) Remove(r Rule) {
	a.mu.Lock()
	defer a.mu.Unlock()
	i, p := a.find(r), r.pattern()
	if i < 0 {
		return
	}
	of := a.rules[p]
	if of[r.Principal] = slices.Delete(of[r.Principal], i, i+1); len(of[r.Principal]) == 0 {
		delete(of, r.Principal)
	}
	if len(of) == 0 {
		delete(a.rules, p)
	}
	a.changed(p, -1)
}

func (a *Authorizer) find(r Rule) int {
	return slices.IndexFunc(a.rules[r.pattern()][r.Principal], func(e entry) bool { return e.Rule == r })
}

// changed counts a rule that has come or gone.
func (a *Authorizer) changed(p pattern, by int) {
	a.version.Add(1)
	a.count += by
	if p.kind != Prefixed {
		return
	}
	n := len(p.Name)
	a.prefixes[n] += by
	switch i, known := slices.BinarySearch(a.lengths, n); {
	case !known:
		a.lengths = slices.Insert(a.lengths, i, n)
	case a.prefixes[n] == 0:
		a.lengths = slices.Delete(a.lengths, i, i+1)
		delete(a.prefixes, n)
	}
}

// Len is the number of rules.
func (a *Authorizer) Len() int {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.count
}

// Rules returns those that a filter selects, in an order that keeps a pattern's together.
func (a *Authorizer) Rules(f Filter) []Rule {
	var out []Rule
	a.mu.RLock()
	for p, of := range a.rules {
		if !f.matchesPattern(p) {
			continue
		}
		for _, entries := range of {
			for i := range entries {
				if f.Matches(entries[i].Rule) {
					out = append(out, entries[i].Rule)
				}
			}
		}
	}
	a.mu.RUnlock()
	slices.SortFunc(out, func(a, b Rule) int {
		return cmp.Or(cmp.Compare(a.Resource.Type, b.Resource.Type), cmp.Compare(a.Resource.Name, b.Resource.Name), cmp.Compare(a.Pattern, b.Pattern),
			cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Host, b.Host), cmp.Compare(a.Operation, b.Operation), cmp.Compare(a.Permission, b.Permission))
	})
	return out
}

package acl

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// plainly decides as the package's comment says, rule by rule; bug is a mistake that it makes.
func plainly(rules map[Rule]bool, open bool, who Who, op Operation, on Resource, bug string) bool {
	about, allow, deny := false, false, false
	for r := range rules {
		named := r.Pattern == Literal && (r.Resource.Name == on.Name || r.Resource.Name == "*") ||
			(r.Pattern == Prefixed || bug == "all are prefixes") && strings.HasPrefix(on.Name, r.Resource.Name)
		if !named || r.Resource.Type != on.Type {
			continue
		}
		his := (r.Principal == who.Principal || r.Principal == "User:*") && (r.Host == "*" || strings.Replace(r.Host, "0:0:0:0:0:0:0", ":", 1) == who.Host || bug == "any host")
		about = about || his || bug != "open but for his own"
		same := r.Operation == op || r.Operation == All
		implied := op == Describe && slices.Contains([]Operation{Read, Write, Delete, Alter}, r.Operation) || op == DescribeConfigs && r.Operation == AlterConfigs
		allow = allow || his && r.Permission == Allow && (same || implied)
		deny = deny || his && r.Permission == Deny && (same || implied && bug == "denials imply")
	}
	return who.Principal == "User:root" || allow && (!deny || bug == "allow wins") || !about && open
}

func pick[T any](rng *rand.Rand, from ...T) T { return from[rng.IntN(len(from))] }

// TestRandomRules compares the authorizer with the plain rule while rules come and go, and shows
// that its cases tell each of some plausible mistakes from it.
func TestRandomRules(t *testing.T) {
	names := []string{"a", "ab", "abc", "b", "*"}
	unseen := []string{"all are prefixes", "any host", "open but for his own", "denials imply", "allow wins"}
	for seed := range uint64(200) {
		rng, open := rand.New(rand.NewPCG(seed, 0)), seed%2 == 0
		a, rules := New(Options{SuperUsers: []string{"User:root"}, AllowEveryone: open}), map[Rule]bool{}
		resource := func() Resource { return pick(rng, Topic, Topic, Group)(pick(rng, names...)) }
		var made []Rule
		for range 40 {
			r := Rule{resource(), pick(rng, Literal, Prefixed), pick(rng, "User:x", "User:y", Everybody), pick(rng, "*", "*", "10.0.0.1", "0:0:0:0:0:0:0:1"), All + Operation(rng.IntN(10)), pick(rng, Allow, Allow, Deny)}
			made = append(made, r)
			if r = pick(rng, made...); rng.IntN(3) == 0 {
				a.Remove(r)
				delete(rules, r)
			} else {
				a.Add(r)
				rules[r] = true
			}
			who, op, on := Who{pick(rng, "User:x", "User:x", "User:z", "User:root"), pick(rng, "10.0.0.1", "::1")}, pick(rng, Describe, Read+Operation(rng.IntN(9))), resource()
			got := a.Allows(who, op, on)
			some := slices.ContainsFunc(append(names, ""), func(n string) bool {
				return plainly(rules, open, who, op, Topic(n), "") || plainly(rules, open, who, op, Topic(n+"z"), "")
			})
			if got != plainly(rules, open, who, op, on, "") || a.AllowsSome(who, op, Topic("").Type) != some || a.Len() != len(rules) {
				t.Fatalf("seed %d: %v, %v, %v: %v, expected some topic: %v, with %v", seed, who, op, on, got, some, rules)
			}
			unseen = slices.DeleteFunc(unseen, func(bug string) bool { return got != plainly(rules, open, who, op, on, bug) })
		}
	}
	if len(unseen) > 0 {
		t.Errorf("no case shows %q", unseen)
	}
}

// What a filter selects is deleted.
func TestAFilterSelectsItsRuleAlone(t *testing.T) {
	a, rules := New(Options{}), []Rule{
		{Topic("a"), Literal, "User:x", Wildcard, Read, Allow},
		{Group("a"), Literal, "User:x", Wildcard, Read, Allow},
		{Topic("ab"), Literal, "User:x", Wildcard, Read, Allow},
		{Topic("a"), Prefixed, "User:x", Wildcard, Read, Allow},
		{Topic("a"), Literal, Everybody, Wildcard, Read, Allow},
		{Topic("a"), Literal, "User:x", "::1", Read, Allow},
		{Topic("a"), Literal, "User:x", Wildcard, All, Allow},
		{Topic("a"), Literal, "User:x", Wildcard, Read, Deny},
	}
	for _, r := range rules {
		a.Add(r)
	}
	for _, r := range rules {
		if found := a.Rules(Filter(r)); !slices.Equal(found, []Rule{r}) {
			t.Errorf("%v selects %v", r, found)
		}
	}
}

func TestAnIPv4HostWrittenAsIPv6(t *testing.T) {
	a := New(Options{})
	a.Add(Rule{Topic("a"), Literal, Everybody, "::ffff:10.0.0.1", Read, Allow})
	if !a.Allows(Who{"User:x", "10.0.0.1"}, Read, Topic("a")) {
		t.Error("the rule does not hold for its host")
	}
}

func manyRules(n int) *Authorizer {
	a := New(Options{})
	for i := range n {
		a.Add(Rule{Topic(fmt.Sprint("team-", i, ".")), Prefixed, fmt.Sprint("User:", i), Wildcard, Write, Allow})
	}
	return a
}

func TestDecisionsAllocateNothing(t *testing.T) {
	a := manyRules(100)
	if n := testing.AllocsPerRun(100, func() { a.Allows(Who{"User:7", "::1"}, Write, Topic("team-7.orders")) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func BenchmarkAllows(b *testing.B) {
	a := manyRules(100_000)
	for b.Loop() {
		a.Allows(Who{"User:7", "::1"}, Write, Topic("team-7.orders"))
	}
}

package jsonschema

import (
	"encoding/binary"
	"encoding/json"
	"math/big"
	"slices"
	"strings"

	lib "github.com/santhosh-tekuri/jsonschema/v6"

	"thermocline/metadata/schema/internal/source"
)

// types is a set of JSON's types. A number is an integer or a fraction.
type types uint8

const (
	nullType types = 1 << iota
	booleanType
	integerType
	fractionType
	stringType
	arrayType
	objectType
	allTypes = objectType<<1 - 1
)

var typeNames = []string{"null", "boolean", "integer", "number", "string", "array", "object"}

func (t types) String() string {
	var names []string
	for i, name := range typeNames {
		if t&(1<<i) != 0 && (name != "integer" || t&fractionType == 0) {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

// ownTypes are those that the keywords of one schema allow, without its subschemas.
func ownTypes(s *lib.Schema) (t types) {
	if s.Bool != nil && !*s.Bool {
		return 0
	}
	if s.Types == nil {
		return allTypes
	}

	for _, name := range s.Types.ToStrings() {
		t |= 1 << slices.Index(typeNames, name)
	}
	if t&fractionType != 0 {
		t |= integerType
	}
	return t
}

func typeOf(v any) types {
	switch v := v.(type) {
	case nil:
		return nullType
	case bool:
		return booleanType
	case string:
		return stringType
	case []any:
		return arrayType
	case json.Number:
		if n, ok := new(big.Rat).SetString(string(v)); ok && n.IsInt() {
			return integerType
		}
		return fractionType
	}
	return objectType
}

// listed returns the only values that a schema allows, if it lists them.
func listed(s *lib.Schema) ([]any, bool) {
	switch {
	case s.Const != nil:
		return []any{*s.Const}, true
	case s.Enum != nil:
		return s.Enum.Values, true
	}
	return nil, false
}

// possibleTypes are those that a value may have which matches all of the schemas.
func possibleTypes(all []*lib.Schema) types {
	t := allTypes
	for _, s := range all {
		t &= ownTypes(s)
		if values, ok := listed(s); ok {
			var some types
			for _, v := range values {
				some |= typeOf(v)
			}
			t &= some
		}

		for _, branches := range [][]*lib.Schema{s.AnyOf, s.OneOf} {
			var some types
			for _, branch := range branches {
				some |= possibleTypes(flatten(branch))
			}
			if len(branches) > 0 {
				t &= some
			}
		}
	}
	return t
}

// flatten lists schemas, which may be nil, and all that a value must match with them.
func flatten(schemas ...*lib.Schema) (all []*lib.Schema) {
	seen := map[*lib.Schema]bool{nil: true}
	for pending := slices.Clone(schemas); len(pending) > 0; pending = pending[1:] {
		if s := pending[0]; !seen[s] {
			seen[s] = true
			all = append(all, s)
			pending = append(pending, always(s)...)
		}
	}
	return all
}

// written stands for the values that a writer may write at one place: those of some types that match all
// of its schemas.
type written struct {
	all   []*lib.Schema
	types types
}

// A comparison proves that a reader accepts what is written. What it cannot prove is a problem, with one
// exception that registries share: the branches of a reader's oneOf are taken to exclude each other.
type comparison struct {
	source.Budget
	numbers map[*lib.Schema]uint64
	// results has no problems for a pair that is still being compared, which ends recursion. If that
	// pair fails, what was proven meanwhile may rest on it: assumed lists the proofs, to take them back.
	results map[string]source.Problems
	assumed []string
	// matched has the branch of a choice, named by its first, that matched last. Two versions mostly have
	// their branches in the same order, so the next search begins there.
	matched map[*lib.Schema]int
}

func newComparison() *comparison {
	return &comparison{numbers: map[*lib.Schema]uint64{}, results: map[string]source.Problems{}, matched: map[*lib.Schema]int{}}
}

// Reads returns why s does not accept all values that another schema does.
func (s *Schema) Reads(writer *Schema) source.Problems {
	c := newComparison()
	return c.Result(c.accepts(s.root, writer.root))
}

// accepts compares a reader with the values that match all of the writers. A nil schema accepts everything.
func (c *comparison) accepts(r *lib.Schema, writers ...*lib.Schema) source.Problems {
	return c.compare(r, written{flatten(writers...), allTypes})
}

func (c *comparison) key(r *lib.Schema, w written) string {
	key := []byte{byte(w.types)}
	for _, s := range append([]*lib.Schema{r}, w.all...) {
		if c.numbers[s] == 0 {
			c.numbers[s] = uint64(len(c.numbers) + 1)
		}
		key = binary.AppendUvarint(key, c.numbers[s])
	}
	return string(key)
}

func (c *comparison) compare(r *lib.Schema, w written) (found source.Problems) {
	defer c.Leave()
	if !c.Enter(10+len(w.all)) || r == nil {
		return nil
	}

	for _, s := range w.all {
		w.types &= ownTypes(s)
	}

	key := c.key(r, w)
	if known, ok := c.results[key]; ok || w.types == 0 {
		return known
	}

	mark := len(c.assumed)
	c.results[key] = nil
	c.assumed = append(c.assumed, key)
	if found = c.byCases(r, w); found != nil {
		for _, proof := range c.assumed[mark:] {
			delete(c.results, proof)
		}
		c.results[key] = found
		c.assumed = c.assumed[:mark]
	}
	return found
}

// byCases tries the writer's keywords, its listed values, and each branch of its first open choice.
func (c *comparison) byCases(r *lib.Schema, w written) (found source.Problems) {
	if found = c.keywords(r, w); found == nil {
		return nil
	}

	for _, s := range w.all {
		values, ok := listed(s)
		isComposite := func(v any) bool { return typeOf(v) >= arrayType }
		if ok && c.Spend(len(values)) && !slices.ContainsFunc(values, isComposite) {
			return c.values(r, w, values)
		}
	}

	for _, s := range w.all {
		for _, branches := range [][]*lib.Schema{s.AnyOf, s.OneOf} {
			if len(branches) == 0 || slices.ContainsFunc(branches, func(b *lib.Schema) bool { return slices.Contains(w.all, b) }) {
				continue
			}
			for _, branch := range branches {
				if found = c.compare(r, w.and(branch)); found != nil {
					break
				}
			}
			return found
		}
	}
	return found
}

// values validates scalars, which takes bounded time: no subschema of a property or an item applies to them.
func (c *comparison) values(r *lib.Schema, w written, values []any) (found source.Problems) {
	cost := c.validationCost(r)
	for _, v := range values {
		if typeOf(v)&w.types == 0 || !c.Spend(cost) || r.Validate(v) == nil {
			continue
		}
		if !slices.ContainsFunc(w.all, func(s *lib.Schema) bool { return !c.Spend(c.validationCost(s)) || s.Validate(v) != nil }) {
			found.Addf("the writer allows the value %s, and the reader does not", source.Show(v))
		}
	}
	return found
}

func (c *comparison) validationCost(s *lib.Schema) int {
	values, _ := listed(s)
	cost := 5 + len(values)/32
	for _, sub := range inPlace(s) {
		cost += c.validationCost(sub)
	}
	return cost
}

func (c *comparison) keywords(r *lib.Schema, w written) (found source.Problems) {
	if lacking := w.types &^ ownTypes(r); lacking != 0 {
		switch {
		case ownTypes(r) == 0:
			found.Addf("the writer allows it, and the reader does not")
		case w.types == allTypes:
			found.Addf("the writer allows any value here, and the reader only %s", ownTypes(r))
		default:
			found.Addf("the writer allows %s, and the reader only %s", lacking, ownTypes(r))
		}
		return found
	}

	for _, part := range always(r) {
		found.Below("", c.compare(part, w))
	}

	found.Below("", c.enums(r, w))
	found.Below("", c.choice(r.AnyOf, w))
	found.Below("", c.choice(r.OneOf, w))
	found.Below("", c.conditions(r, w))

	if w.types&(integerType|fractionType) != 0 {
		found.Below("", numbers(r, w))
	}
	if w.types&stringType != 0 {
		found.Below("", texts(r, w))
	}
	if w.types&arrayType != 0 {
		found.Below("", c.arrays(r, w))
	}
	if w.types&objectType != 0 {
		found.Below("", c.objects(r, w))
	}
	return found
}

// enums is for writers whose values cannot simply be tried.
func (c *comparison) enums(r *lib.Schema, w written) (found source.Problems) {
	for _, only := range []*lib.Schema{{Const: r.Const}, {Enum: r.Enum}} {
		allowed, restricted := listed(only)
		if !restricted {
			continue
		}

		known := map[string]bool{}
		for _, v := range allowed {
			known[string(source.AppendJSON(nil, v))] = true
		}

		within := func(values []any, ok bool) bool {
			return ok && c.Spend(len(allowed)+len(values)) && !slices.ContainsFunc(values, func(v any) bool {
				return typeOf(v)&w.types != 0 && !known[string(source.AppendJSON(nil, v))]
			})
		}

		// A writer of nothing but null and booleans has listed its values, in effect.
		byTypes := within([]any{nil, true, false}, w.types < integerType)
		if !byTypes && !slices.ContainsFunc(w.all, func(s *lib.Schema) bool { return within(listed(s)) }) {
			found.Addf("the reader allows only %s, and the writer more", source.Show(allowed))
		}
	}
	return found
}

// choice wants a branch for each of the writer's types. It reports the branch that comes closest.
func (c *comparison) choice(branches []*lib.Schema, w written) (found source.Problems) {
	for t := nullType; t <= objectType && len(branches) > 0; t <<= 1 {
		if w.types&t == 0 {
			continue
		}

		closest := source.Problems{{Why: "the writer allows " + t.String() + ", and no branch of the reader does"}}
		excludesType := func(s *lib.Schema) bool { return !c.Spend(1) || ownTypes(s)&t == 0 }
		first := c.matched[branches[0]]
		tried := false

		for step := 0; step < len(branches) && closest != nil; step++ {
			i := (first + step) % len(branches)
			if slices.ContainsFunc(flatten(branches[i]), excludesType) {
				continue
			}

			problems := c.compare(branches[i], written{all: w.all, types: t})
			if !tried || len(problems) < len(closest) {
				closest = problems
				tried = true
			}
			if closest == nil {
				c.matched[branches[0]] = i
			}
		}
		found.Below("", closest)
	}
	return found
}

func (c *comparison) equivalent(a, b *lib.Schema) bool {
	return a != nil && b != nil && c.accepts(a, b) == nil && c.accepts(b, a) == nil
}

func (w written) and(s *lib.Schema) written {
	return written{flatten(append(slices.Clone(w.all), s)...), w.types}
}

// conditions compares not, if, then and else.
func (c *comparison) conditions(r *lib.Schema, w written) (found source.Problems) {
	excludes := func(s *lib.Schema) bool { return s.Not != nil && c.accepts(s.Not, r.Not) == nil }
	if r.Not != nil && ownTypes(r.Not)&w.types != 0 && !slices.ContainsFunc(w.all, excludes) {
		found.Addf(`the reader's "not" excludes values that the writer may allow`)
	}

	if r.If == nil {
		return found
	}

	then := w.and(r.If)
	otherwise := w
	for _, s := range w.all {
		if c.equivalent(s.If, r.If) {
			then = then.and(s.Then)
			otherwise = otherwise.and(s.Else)
		}
	}

	found.Below("", c.compare(r.Then, then))
	found.Below("", c.compare(r.Else, otherwise))
	return found
}

package jsonschema

import (
	"fmt"
	"maps"
	"math/big"
	"slices"

	lib "github.com/santhosh-tekuri/jsonschema/v6"

	"thermocline/metadata/schema/internal/source"
)

var nothing = &lib.Schema{Bool: new(false)}

// asSchema converts a keyword's value, which may be absent or a boolean. Nil accepts everything.
func asSchema(v any) *lib.Schema {
	if v == false {
		return nothing
	}
	s, _ := v.(*lib.Schema)
	return s
}

// counts compares a lower and an upper limit, such as minLength and maxLength.
func counts(name string, r *lib.Schema, w []*lib.Schema, limits func(*lib.Schema) (least, most *int)) (found source.Problems) {
	least, most := limits(r)
	asHigh := func(s *lib.Schema) bool {
		n, _ := limits(s)
		return n != nil && *n >= *least
	}
	asLow := func(s *lib.Schema) bool {
		_, n := limits(s)
		return n != nil && *n <= *most
	}

	if least != nil && *least > 0 && !slices.ContainsFunc(w, asHigh) {
		found.Addf("the reader's min%s is %d, and the writer allows less", name, *least)
	}
	if most != nil && !slices.ContainsFunc(w, asLow) {
		found.Addf("the reader's max%s is %d, and the writer allows more", name, *most)
	}
	return found
}

func texts(r *lib.Schema, w written) source.Problems {
	found := counts("Length", r, w.all, func(s *lib.Schema) (_, _ *int) { return s.MinLength, s.MaxLength })

	samePattern := func(s *lib.Schema) bool { return s.Pattern != nil && s.Pattern.String() == r.Pattern.String() }
	if r.Pattern != nil && !slices.ContainsFunc(w.all, samePattern) {
		found.Addf("the reader has the pattern %.100q, and the writer does not", r.Pattern)
	}
	return found
}

func numbers(r *lib.Schema, w written) (found source.Problems) {
	// bound checks one side. The sign is that of a stricter limit's difference.
	bound := func(name string, limit *big.Rat, exclusive bool, sign int, of func(*lib.Schema) (inclusive, exclusive *big.Rat)) {
		asStrict := func(s *lib.Schema) bool {
			in, ex := of(s)
			return ex != nil && ex.Cmp(limit) != -sign || in != nil && (in.Cmp(limit) == sign || in.Cmp(limit) == 0 && !exclusive)
		}
		if limit != nil && !slices.ContainsFunc(w.all, asStrict) {
			value, _ := limit.Float64()
			found.Addf("the reader's %s is %v, and the writer allows numbers beyond it", name, value)
		}
	}

	lower := func(s *lib.Schema) (_, _ *big.Rat) { return s.Minimum, s.ExclusiveMinimum }
	upper := func(s *lib.Schema) (_, _ *big.Rat) { return s.Maximum, s.ExclusiveMaximum }
	bound("minimum", r.Minimum, false, 1, lower)
	bound("exclusiveMinimum", r.ExclusiveMinimum, true, 1, lower)
	bound("maximum", r.Maximum, false, -1, upper)
	bound("exclusiveMaximum", r.ExclusiveMaximum, true, -1, upper)

	if r.MultipleOf == nil || r.MultipleOf.Sign() == 0 {
		return found
	}

	multiple := func(n *big.Rat) bool { return n != nil && new(big.Rat).Quo(n, r.MultipleOf).IsInt() }
	if (w.types&fractionType != 0 || !multiple(big.NewRat(1, 1))) && !slices.ContainsFunc(w.all, func(s *lib.Schema) bool { return multiple(s.MultipleOf) }) {
		value, _ := r.MultipleOf.Float64()
		found.Addf("the reader's multipleOf is %v, and the writer allows other numbers", value)
	}
	return found
}

// items returns the schemas of an array's first items and of the others, in any draft.
func items(s *lib.Schema) (prefix []*lib.Schema, rest *lib.Schema) {
	switch v := s.Items.(type) {
	case []*lib.Schema:
		return v, asSchema(s.AdditionalItems)
	case *lib.Schema:
		return nil, v
	}
	return s.PrefixItems, s.Items2020
}

// item is the schema of an array's item. A reader's unevaluatedItems is applied wherever it might be, and
// a writer's only where it certainly is.
func item(s *lib.Schema, i int, writer bool) *lib.Schema {
	prefix, rest := items(s)
	switch {
	case i < len(prefix):
		return prefix[i]
	case rest != nil || s.AdditionalItems != nil || writer && (len(inPlace(s)) > 0 || s.Contains != nil):
		return rest
	}
	return s.UnevaluatedItems
}

func (c *comparison) arrays(r *lib.Schema, w written) source.Problems {
	found := counts("Items", r, w.all, func(s *lib.Schema) (_, _ *int) { return s.MinItems, s.MaxItems })
	if r.UniqueItems && !slices.ContainsFunc(w.all, func(s *lib.Schema) bool { return s.UniqueItems }) {
		found.Addf("the reader has uniqueItems, and the writer does not")
	}

	longest := 0
	for _, s := range append([]*lib.Schema{r}, w.all...) {
		prefix, _ := items(s)
		longest = max(longest, len(prefix))
	}
	for i := 0; i <= longest && c.Spend(len(w.all)); i++ {
		var writers []*lib.Schema
		for _, s := range w.all {
			writers = append(writers, item(s, i, true))
			if s.MaxItems != nil && *s.MaxItems <= i {
				writers = append(writers, nothing)
			}
		}

		step := "[]"
		if i < longest {
			step = fmt.Sprintf("[%d]", i)
		}
		found.Below(step, c.accepts(item(r, i, false), writers...))
	}

	matches := func(s *lib.Schema) (_, _ *int) {
		if s.MinContains == nil {
			return new(1), s.MaxContains
		}
		return s.MinContains, s.MaxContains
	}
	promises := func(s *lib.Schema) bool {
		return s.Contains != nil && c.accepts(r.Contains, s.Contains) == nil && counts("", r, []*lib.Schema{s}, matches) == nil &&
			(r.MaxContains == nil || c.accepts(s.Contains, r.Contains) == nil)
	}
	if r.Contains != nil && !slices.ContainsFunc(w.all, promises) {
		found.Addf(`the reader's "contains" wants items that the writer does not promise`)
	}
	return found
}

// declared lists the schemas that properties and patternProperties give to a name.
func (c *comparison) declared(s *lib.Schema, name string) (list []*lib.Schema) {
	if p := s.Properties[name]; p != nil {
		list = append(list, p)
	}
	for p, of := range s.PatternProperties {
		if c.Spend(20+len(name)) && p.MatchString(name) {
			list = append(list, of)
		}
	}
	return list
}

// undeclared is the schema of the names that s does not declare. A subschema takes a name from
// unevaluatedProperties if evaluates says so: for a writer any that might apply, for a reader any that must.
func (c *comparison) undeclared(s *lib.Schema, writer bool, evaluates func(*lib.Schema) bool) *lib.Schema {
	if s.AdditionalProperties != nil || s.UnevaluatedProperties == nil {
		return asSchema(s.AdditionalProperties)
	}

	parts := always
	if writer {
		parts = inPlace
	}

	for pending := parts(s); len(pending) > 0 && c.Spend(1); pending = append(pending[1:], parts(pending[0])...) {
		if sub := pending[0]; sub.AdditionalProperties != nil || sub.UnevaluatedProperties != nil || evaluates(sub) {
			return nil
		}
	}
	return s.UnevaluatedProperties
}

// property lists the schemas that a property must match.
func (c *comparison) property(s *lib.Schema, name string, writer bool) []*lib.Schema {
	if list := c.declared(s, name); list != nil {
		return list
	}
	return []*lib.Schema{c.undeclared(s, writer, func(sub *lib.Schema) bool { return c.declared(sub, name) != nil })}
}

func (c *comparison) writtenProperty(w written, name string) (list []*lib.Schema) {
	c.Spend(len(w.all))
	for _, s := range w.all {
		list = append(list, c.property(s, name, true)...)
	}
	return list
}

func (c *comparison) objects(r *lib.Schema, w written) source.Problems {
	found := counts("Properties", r, w.all, func(s *lib.Schema) (_, _ *int) { return s.MinProperties, s.MaxProperties })

	required := map[string]bool{}
	names := map[string]bool{}
	var nameSchemas []*lib.Schema
	for _, s := range w.all {
		c.Spend(len(s.Required) + len(s.Properties))
		for _, name := range s.Required {
			required[name] = true
		}
		for name := range s.Properties {
			names[name] = true
		}
		nameSchemas = append(nameSchemas, s.PropertyNames)
	}
	for name := range r.Properties {
		names[name] = true
	}

	for _, name := range r.Required {
		if c.Spend(1) && !required[name] {
			found.Below(name, source.Problems{{Why: "the reader requires it, and the writer does not"}})
		}
	}

	for _, name := range slices.Sorted(maps.Keys(names)) {
		writers := c.writtenProperty(w, name)
		for _, reader := range c.property(r, name, false) {
			problems := c.accepts(reader, writers...)
			if problems != nil && len(flatten(writers...)) == 0 {
				problems = source.Problems{{Why: `the writer's object is open, so it may have any value under this name: to add properties, begin with "additionalProperties": false`}}
			}
			found.Below(name, problems)
		}
	}

	found.Below("(names)", c.compare(r.PropertyNames, written{flatten(nameSchemas...), stringType}))
	found.Below("", c.otherProperties(r, w))
	found.Below("", c.dependents(r, w, required))
	return found
}

func patterns(s *lib.Schema) map[string]*lib.Schema {
	byText := map[string]*lib.Schema{}
	for p, of := range s.PatternProperties {
		byText[p.String()] = of
	}
	return byText
}

// otherProperties compares those that neither side has in "properties". Patterns are compared by their text.
func (c *comparison) otherProperties(r *lib.Schema, w written) (found source.Problems) {
	readers := patterns(r)

	// check passes if one of the writer's schemas alone keeps the properties within what the reader accepts.
	check := func(step string, reader *lib.Schema, candidates func(s *lib.Schema) []*lib.Schema) {
		problems := c.accepts(reader)
		for i := 0; i < len(w.all) && problems != nil; i++ {
			problems = nil
			for _, writer := range candidates(w.all[i]) {
				problems.Below("", c.accepts(reader, writer))
			}
		}
		found.Below(step, problems)
	}

	// unmatched are the writer's schemas for a name that matches none of some patterns.
	unmatched := func(s *lib.Schema, known map[string]*lib.Schema) []*lib.Schema {
		list := []*lib.Schema{c.undeclared(s, true, func(sub *lib.Schema) bool {
			return len(sub.PatternProperties) > 0 || len(sub.Properties) > 0 && !slices.Contains(w.all, sub)
		})}
		own := patterns(s)
		for _, text := range slices.Sorted(maps.Keys(own)) {
			if known[text] == nil {
				list = append(list, own[text])
			}
		}
		return list
	}

	for _, text := range slices.Sorted(maps.Keys(readers)) {
		check("/"+text+"/", readers[text], func(s *lib.Schema) []*lib.Schema {
			if same := patterns(s)[text]; c.Spend(len(s.PatternProperties)) && same != nil {
				return []*lib.Schema{same}
			}
			return unmatched(s, nil)
		})
	}

	if other := c.undeclared(r, false, func(*lib.Schema) bool { return false }); other != nil {
		check("*", other, func(s *lib.Schema) []*lib.Schema { return unmatched(s, readers) })
	}
	return found
}

// dependencies returns what the presence of a property requires, in any draft.
func dependencies(s *lib.Schema) (names map[string][]string, schemas map[string]*lib.Schema) {
	if len(s.Dependencies) == 0 {
		return s.DependentRequired, s.DependentSchemas
	}

	names = map[string][]string{}
	schemas = map[string]*lib.Schema{}
	maps.Copy(names, s.DependentRequired)
	maps.Copy(schemas, s.DependentSchemas)

	for name, v := range s.Dependencies {
		if list, ok := v.([]string); ok {
			names[name] = slices.Concat(names[name], list)
		} else if schemas[name] == nil {
			schemas[name] = asSchema(v)
		}
	}
	return names, schemas
}

func (c *comparison) dependents(r *lib.Schema, w written, required map[string]bool) (found source.Problems) {
	names, schemas := dependencies(r)
	keys := slices.AppendSeq(slices.Collect(maps.Keys(names)), maps.Keys(schemas))
	slices.Sort(keys)

	for _, name := range slices.Compact(keys) {
		if !c.Spend(0) || c.accepts(nothing, c.writtenProperty(w, name)...) == nil {
			continue
		}

		with := written{w.all, objectType}
		promised := map[string]bool{name: true}
		for _, s := range w.all {
			theirNames, theirSchemas := dependencies(s)
			c.Spend(len(theirNames) + len(theirSchemas) + len(theirNames[name]))
			with = with.and(theirSchemas[name])
			for _, other := range theirNames[name] {
				promised[other] = true
			}
		}

		for _, other := range names[name] {
			if !required[other] && !promised[other] {
				found.Below(other, source.Problems{{Why: "the reader requires it beside " + name + ", and the writer does not"}})
			}
		}
		found.Below("", c.compare(schemas[name], with))
	}
	return found
}

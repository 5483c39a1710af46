package avro

import (
	"slices"
	"strings"

	"thermocline/metadata/schema/internal/source"
)

// promotions lists, for a reader's type, the other types that it reads.
var promotions = map[string][]string{
	"long":   {"int"},
	"float":  {"int", "long"},
	"double": {"int", "long", "float"},
	"bytes":  {"string"},
	"string": {"bytes"},
}

type comparison struct {
	source.Budget
	// results has no problems for a pair that is still being compared, which ends recursion.
	results map[[2]*node]source.Problems
}

// Reads returns why s cannot read all data that was written with another schema. Logical types do not count.
func (s *Schema) Reads(writer *Schema) source.Problems {
	c := &comparison{results: map[[2]*node]source.Problems{}}
	return c.Result(c.reads(s.root, writer.root))
}

func (c *comparison) reads(r, w *node) (found source.Problems) {
	defer c.Leave()
	if !c.Enter(1) {
		return nil
	}

	switch {
	case w.kind == "union":
		for _, branch := range w.branches {
			found.Below("", c.reads(r, branch))
		}
	case r.kind == "union":
		return c.unionReads(r, w)
	case r.kind != w.kind:
		if !slices.Contains(promotions[r.kind], w.kind) {
			found.Addf("the reader's %s cannot read the writer's %s", r, w)
		}
	case r.items != nil:
		found.Below("[]", c.reads(r.items, w.items))
	case r.name != "":
		pair := [2]*node{r, w}
		if known, ok := c.results[pair]; ok {
			return known
		}

		c.results[pair] = nil
		found = c.namedReads(r, w)
		c.results[pair] = found
	}
	return found
}

// unionReads reports the problems of the branch that was meant to read the writer's type, if there is one.
func (c *comparison) unionReads(r, w *node) (found source.Problems) {
	for _, branch := range r.branches {
		if !c.Spend(1) || branch.kind != w.kind && !slices.Contains(promotions[branch.kind], w.kind) || !sameName(branch, w) {
			continue
		}
		if found = c.reads(branch, w); found == nil {
			return nil
		}
	}

	if found == nil {
		found.Addf("the reader's union has no branch for the writer's %s", w)
	}
	return found
}

// sameName ignores namespaces, as the specification does.
func sameName(r, w *node) bool {
	_, ours := split(r.name)
	_, theirs := split(w.name)
	return ours == theirs || r.aliases[w.name]
}

func (c *comparison) namedReads(r, w *node) (found source.Problems) {
	c.Spend(10 + len(r.fields) + len(w.symbols))

	if !sameName(r, w) {
		found.Addf("the reader's %s has another name than the writer's %s, and no alias for it", r, w.name)
	}
	if r.size != w.size {
		found.Addf("the reader's %s has %d bytes, the writer's %d", r, r.size, w.size)
	}

	lacking := slices.DeleteFunc(slices.Clone(w.symbols), func(symbol string) bool {
		_, known := r.index[symbol]
		return known
	})
	if len(lacking) > 0 && !r.defaultSymbol {
		found.Addf("the reader's %s lacks the symbols %.200s, and has no default", r, strings.Join(lacking, ", "))
	}

	for _, f := range r.fields {
		found.Below(f.name, c.fieldReads(f, w))
	}
	return found
}

func (c *comparison) fieldReads(f *field, w *node) (found source.Problems) {
	var match *field
	c.Spend(len(f.aliases))
	for _, name := range append([]string{f.name}, f.aliases...) {
		i, ok := w.index[name]
		if ok && match != nil && match != w.fields[i] {
			found.Addf("its name and aliases match two fields of the writer, %s and %s", match.name, name)
			return found
		}
		if ok {
			match = w.fields[i]
		}
	}

	if match != nil {
		return c.reads(f.of, match.of)
	}
	if !f.hasDefault {
		found.Addf("the writer lacks this field, and the reader has no default for it")
	}
	return found
}

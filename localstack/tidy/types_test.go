package tidy

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// size counts the methods and fields of a type.
type size struct{ methods, fields int }

// A sizeRule bounds every type. Its exceptions are tables of settings or figures, which have
// many fields and no rules, and types that are older than the bound. Their figures may only
// go down.
type sizeRule struct {
	embedded   bool // whether the members of embedded types count
	bound      size
	exceptions map[string]size
}

var sizeRules = []sizeRule{
	{bound: size{methods: 45, fields: 26}, exceptions: map[string]size{
		"cmd/config.Config":                 {fields: 42},
		"localstack/differential.generator": {methods: 48},
		"localstack/sim.Counts":             {fields: 36},
		"localstack/sim.Options":            {fields: 29},
		"wal/shard.Options":                 {fields: 27},
		"localstack/sim.plan":               {fields: 36},
		"localstack/sim.world":              {methods: 100},
	}},
	// Whoever reads a method has the members of the embedded types in scope too.
	{embedded: true, bound: size{methods: 60, fields: 35}, exceptions: map[string]size{
		"cmd/broker.Broker":       {fields: 42},
		"cmd/config.Config":       {fields: 42},
		"cmd/observe.ShardStatus": {fields: 43},
		"localstack/chaos.injury": {methods: 93},
		"localstack/sim.world":    {methods: 100},
	}},
}

func TestTypeSizes(t *testing.T) {
	types := declaredTypes(tree(t))
	for _, rule := range sizeRules {
		for _, problem := range rule.check(types) {
			t.Error(problem)
		}
	}
}

func TestTypeSizesCountWhatIsEmbedded(t *testing.T) {
	types := declaredTypes([]source{
		parsed(t, "a", `package a
			type Inner[T any] struct{ x, y T }
			func (Inner[T]) M() {}
			func (*Inner[T]) N() {}
			type Reader interface{ Read() }`),
		parsed(t, "b", `package b
			import other "thermocline/a"
			type alias = other.Inner[int]
			type middle struct{ *alias; other.Reader }
			type outer struct{ middle; z int; named other.Reader }
			func (outer) M() {}`),
	})
	// With what it embeds, outer has the methods M, N and Read, and the fields x, y, z and named.
	for _, c := range []struct {
		rule sizeRule
		want string
	}{
		{sizeRule{true, size{3, 4}, nil}, ""},
		{sizeRule{true, size{2, 4}, map[string]size{"b.middle": {methods: 3}}}, "b.outer has 3 methods and 4 fields"},
		{sizeRule{true, size{3, 3}, nil}, "b.outer has 3 methods and 4 fields"},
		{sizeRule{true, size{3, 3}, map[string]size{"b.outer": {fields: 4}}}, ""},
		{sizeRule{true, size{3, 4}, map[string]size{"b.outer": {fields: 5}}}, "b.outer needs no exception"},
		{sizeRule{false, size{2, 3}, nil}, ""},
		{sizeRule{false, size{2, 2}, nil}, "b.outer has 1 methods and 3 fields"},
	} {
		got := strings.Join(c.rule.check(types), "\n")
		if !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%+v: expected %q, found %q", c.rule, c.want, got)
		}
	}
}

func parsed(t *testing.T, pkg, text string) source {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), pkg+".go", text, 0)
	if err != nil {
		t.Fatal(err)
	}
	return source{pkg: pkg, file: file}
}

func (r sizeRule) check(types typeTable) (problems []string) {
	for _, name := range slices.Sorted(maps.Keys(types)) {
		is, own := types.sizeOf(name, r.embedded), r.exceptions[name]
		most := size{max(r.bound.methods, own.methods), max(r.bound.fields, own.fields)}
		if is.methods > most.methods || is.fields > most.fields {
			problems = append(problems, fmt.Sprintf("%s has %d methods and %d fields (limit %+v, embedded ones count: %t): give what has rules of its own a type and a field of its own",
				name, is.methods, is.fields, most, r.embedded))
		}
	}
	for name := range r.exceptions {
		if is := types.sizeOf(name, r.embedded); is.methods <= r.bound.methods && is.fields <= r.bound.fields {
			problems = append(problems, name+" needs no exception any more: remove it from the list")
		}
	}
	return problems
}

// members are what one type declares itself.
type members struct{ methods, fields, embedded []string }

// typeTable has the module's types by "folder.Name".
type typeTable map[string]members

func (types typeTable) sizeOf(name string, embedded bool) size {
	if m := types[name]; !embedded {
		return size{len(m.methods), len(m.fields) + len(m.embedded)}
	}
	methods, fields, seen := map[string]bool{}, 0, map[string]bool{}
	for queue := []string{name}; len(queue) > 0; queue = queue[1:] {
		if seen[queue[0]] {
			continue
		}
		seen[queue[0]] = true
		m, known := types[queue[0]]
		if !known {
			fields++ // A type of another module counts as one field.
		}
		for _, method := range m.methods {
			methods[method] = true
		}
		fields += len(m.fields)
		queue = append(queue, m.embedded...)
	}
	return size{len(methods), fields}
}

func declaredTypes(sources []source) typeTable {
	types := typeTable{}
	for _, s := range sources {
		if s.test {
			continue
		}
		for _, d := range s.file.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				if d.Recv != nil {
					name := s.typeName(d.Recv.List[0].Type)
					m := types[name]
					m.methods = append(m.methods, d.Name.Name)
					types[name] = m
				}
			case *ast.GenDecl:
				for _, spec := range d.Specs {
					if spec, ok := spec.(*ast.TypeSpec); ok {
						name := s.typeName(spec.Name)
						types[name] = s.withMembers(types[name], spec)
					}
				}
			}
		}
	}
	return types
}

// withMembers adds to m what a type's declaration lists.
func (s source) withMembers(m members, spec *ast.TypeSpec) members {
	add := func(names *[]string, list *ast.FieldList) {
		for _, field := range list.List {
			if len(field.Names) == 0 {
				m.embedded = append(m.embedded, s.typeName(field.Type))
			}
			for _, name := range field.Names {
				*names = append(*names, name.Name)
			}
		}
	}
	switch typ := spec.Type.(type) {
	case *ast.StructType:
		add(&m.fields, typ.Fields)
	case *ast.InterfaceType:
		add(&m.methods, typ.Methods)
	default:
		if spec.Assign.IsValid() {
			m.embedded = append(m.embedded, s.typeName(typ))
		}
	}
	return m
}

// typeName returns the key in a typeTable of the type that an expression in s names.
func (s source) typeName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.StarExpr:
		return s.typeName(e.X)
	case *ast.IndexExpr:
		return s.typeName(e.X)
	case *ast.IndexListExpr:
		return s.typeName(e.X)
	case *ast.Ident:
		return s.pkg + "." + e.Name
	case *ast.SelectorExpr:
		for _, spec := range s.file.Imports {
			imported, _ := strconv.Unquote(spec.Path.Value)
			local := path.Base(imported)
			if spec.Name != nil {
				local = spec.Name.Name
			}
			if local == fmt.Sprint(e.X) {
				return strings.TrimPrefix(imported, module+"/") + "." + e.Sel.Name
			}
		}
	}
	return ""
}

// Package avro parses Avro schemas, compares them by the specification's rules of resolution as the
// Java library applies them, and converts records between the binary encoding and JSON.
package avro

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"thermocline/metadata/schema/internal/source"
)

// node is a type. Named types are shared by all who refer to them, so nodes may form cycles.
type node struct {
	kind string // the name of a primitive, or record, enum, fixed, array, map or union
	// name and aliases are full names.
	name    string
	aliases map[string]bool

	fields   []*field
	branches []*node
	items    *node // of an array or a map
	symbols  []string
	// index has the position of each field or symbol.
	index         map[string]int
	defaultSymbol bool
	size          int

	// connectName is Kafka Connect's name of a logical type.
	connectName string
	// connectParameters are the parameters of that type.
	connectParameters map[string]any

	logical          string
	precision, scale int
}

type field struct {
	name       string
	aliases    []string
	of         *node
	hasDefault bool
	value      any // the default
}

func (n *node) String() string {
	if n.name != "" {
		return n.kind + " " + n.name
	}
	return n.kind
}

// tag tells the branches of a union apart.
func (n *node) tag() string {
	if n.name != "" {
		return n.name
	}
	return n.kind
}

var primitives = []string{"null", "boolean", "int", "long", "float", "double", "bytes", "string"}

// Schema is a parsed schema.
type Schema struct {
	root         *node
	text, normal string
}

type parser struct {
	strictness source.Strictness
	names      map[string]*node
	// defined and defaults are those of the file that is being read.
	defined  map[string]bool
	defaults []*field
}

// Parse reads a schema after the files that define the names it uses. Lax accepts comments, and defaults
// that do not fit their field. Stored also accepts invalid names, which older libraries let pass.
func Parse(text string, files []source.File, strictness source.Strictness) (*Schema, error) {
	if strictness != source.Strict {
		text = withoutComments(text)
	}

	p := &parser{strictness: source.Stored, names: map[string]*node{}}
	for _, f := range files {
		if _, _, err := p.file(withoutComments(f.Text)); err != nil {
			return nil, fmt.Errorf("the reference %s: %w", f.Name, err)
		}
	}

	p.strictness = strictness
	root, normal, err := p.file(text)
	if err != nil {
		return nil, err
	}
	return &Schema{root: root, text: source.Compact(text), normal: string(source.AppendJSON(nil, normal))}, nil
}

// Text is the schema as it was written, without spaces and comments.
func (s *Schema) Text() string { return s.text }

// Forms returns the same text twice: neither the order of keys nor the way to write a name tells Avro
// schemas apart. Documentation, defaults and properties do, which Avro's canonical form would drop.
func (s *Schema) Forms() (exact, normal string, _ error) { return s.normal, s.normal, nil }

func (p *parser) file(text string) (*node, any, error) {
	v, err := source.DecodeJSON([]byte(text))
	if err != nil {
		return nil, nil, err
	}

	p.defined = map[string]bool{}
	p.defaults = nil
	root, normal, err := p.parse(v, "")
	if err != nil || p.strictness != source.Strict {
		return root, normal, err
	}

	e := &encoder{}
	for _, f := range p.defaults { // last, since a default may be of a record that was still being read
		if err := e.encodeDefault(f); err != nil {
			return nil, nil, source.In(f.name, fmt.Errorf("the default is invalid: %v", err))
		}
	}
	return root, normal, nil
}

// parse returns a type, and its JSON in normal form.
func (p *parser) parse(v any, namespace string) (*node, any, error) {
	switch v := v.(type) {
	case string:
		if slices.Contains(primitives, v) {
			return &node{kind: v}, v, nil
		}
		for _, name := range []string{qualify(v, namespace), v} {
			if n := p.names[name]; n != nil {
				return n, name, nil
			}
		}
		return nil, nil, fmt.Errorf("the type %.200q is neither a primitive, nor defined before this place or in a reference", v)
	case []any:
		return p.union(v, namespace)
	case map[string]any:
		return p.object(maps.Clone(v), namespace)
	}
	return nil, nil, fmt.Errorf("expected a type: a name, an object or a list; found %s", source.Show(v))
}

func qualify(name, namespace string) string {
	if strings.Contains(name, ".") || namespace == "" {
		return strings.TrimPrefix(name, ".")
	}
	return namespace + "." + name
}

func split(full string) (namespace, name string) {
	dot := strings.LastIndexByte(full, '.')
	return full[:max(dot, 0)], full[dot+1:]
}

func (p *parser) union(list []any, namespace string) (*node, any, error) {
	n := &node{kind: "union"}
	normal := []any{}
	seen := map[string]bool{}
	for _, v := range list {
		branch, form, err := p.parse(v, namespace)
		switch {
		case err != nil:
			return nil, nil, err
		case branch.kind == "union":
			return nil, nil, errors.New("a union may not directly contain another union")
		case seen[branch.tag()]:
			return nil, nil, fmt.Errorf("a union has %s twice", branch)
		}

		seen[branch.tag()] = true
		n.branches = append(n.branches, branch)
		normal = append(normal, form)
	}
	return n, normal, nil
}

// object reads a type that is written as an object, and brings that into normal form.
func (p *parser) object(o map[string]any, namespace string) (_ *node, _ any, err error) {
	kind, ok := o["type"].(string)
	if !ok {
		return nil, nil, fmt.Errorf(`expected an object whose "type" is a name, found %s`, source.Show(o))
	}

	n := &node{kind: kind}
	n.logical, _ = o["logicalType"].(string)
	n.connectName, _ = o["connect.name"].(string)
	n.connectParameters, _ = o["connect.parameters"].(map[string]any)
	n.precision = wholeNumber(o["precision"], 0)
	n.scale = wholeNumber(o["scale"], 0)

	switch kind {
	case "record", "error", "enum", "fixed":
		err = p.named(n, o, namespace)
	case "array", "map":
		key := map[string]string{"array": "items", "map": "values"}[kind]
		if o[key] == nil {
			return nil, nil, fmt.Errorf("the %s lacks %q", kind, key)
		}
		n.items, o[key], err = p.parse(o[key], namespace)
	default:
		if len(o) == 1 || !slices.Contains(primitives, kind) {
			return p.parse(kind, namespace)
		}
	}
	return n, o, err
}

func wholeNumber(v any, otherwise int) int {
	text, _ := v.(json.Number)
	if n, err := strconv.ParseInt(string(text), 10, 32); err == nil {
		return int(n)
	}
	return otherwise
}

// maxNameBytes bounds a full name, which the normal form repeats wherever it is used.
const maxNameBytes = 1024

func (p *parser) checkName(name string) error {
	valid := name != "" && len(name) <= maxNameBytes
	for i, r := range name {
		valid = valid && (p.strictness == source.Stored || r == '_' || unicode.IsLetter(r) || i > 0 && unicode.IsDigit(r))
	}
	if !valid {
		return fmt.Errorf("expected a name of letters, digits and underscores that begins with no digit, found %.200q", name)
	}
	return nil
}

func (p *parser) named(n *node, o map[string]any, enclosing string) error {
	written, _ := o["name"].(string)
	namespace, given := o["namespace"].(string)
	if !given {
		namespace = enclosing
	}

	n.name = qualify(written, namespace)
	namespace, short := split(n.name)
	switch err := p.checkName(short); {
	case err != nil:
		return fmt.Errorf(`the "name" of the %s: %w`, n.kind, err)
	case len(n.name) > maxNameBytes:
		return fmt.Errorf("the name %.60s… has more than %d bytes", n.name, maxNameBytes)
	case p.defined[n.name] || slices.Contains(primitives, n.name):
		return fmt.Errorf("the type %s is defined twice: refer to it by its name the second time", n.name)
	}

	p.names[n.name] = n
	p.defined[n.name] = true
	o["name"] = short
	o["namespace"] = namespace
	if namespace == "" && enclosing == "" {
		delete(o, "namespace")
	}

	aliases, err := stringList(o, "aliases")
	if err != nil {
		return err
	}
	n.aliases = map[string]bool{}
	n.index = map[string]int{}
	for _, alias := range aliases {
		n.aliases[qualify(alias, namespace)] = true
	}

	switch n.kind {
	case "enum":
		return p.enum(n, o)
	case "fixed":
		if n.size = wholeNumber(o["size"], -1); n.size < 0 {
			return fmt.Errorf(`the "size" of %s: expected a number of bytes, found %s`, n, source.Show(o["size"]))
		}
		return nil
	}
	n.kind = "record"
	return p.record(n, o, namespace)
}

func stringList(o map[string]any, key string) (out []string, _ error) {
	list, ok := o[key].([]any)
	for _, v := range list {
		s, isString := v.(string)
		out = append(out, s)
		ok = ok && isString
	}
	if !ok && o[key] != nil {
		return nil, fmt.Errorf("%q: expected a list of strings, found %s", key, source.Show(o[key]))
	}
	return out, nil
}

func (p *parser) enum(n *node, o map[string]any) (err error) {
	if n.symbols, err = stringList(o, "symbols"); err != nil {
		return err
	}
	if o["symbols"] == nil {
		return fmt.Errorf(`the %s lacks "symbols"`, n)
	}

	for i, symbol := range n.symbols {
		if err := p.checkName(symbol); err != nil {
			return fmt.Errorf("the symbols of %s: %w", n, err)
		}
		if _, twice := n.index[symbol]; twice {
			return fmt.Errorf("the %s has the symbol %s twice", n, symbol)
		}
		n.index[symbol] = i
	}

	symbol, isText := o["default"].(string)
	_, n.defaultSymbol = n.index[symbol]

	// Java ignores a default that is no string.
	ignored := p.strictness == source.Stored || p.strictness == source.Lax && !isText
	if !n.defaultSymbol && o["default"] != nil && !ignored {
		return fmt.Errorf("the default of %s: expected one of its symbols, found %s", n, source.Show(o["default"]))
	}
	return nil
}

func (p *parser) record(n *node, o map[string]any, namespace string) error {
	list, ok := o["fields"].([]any)
	if !ok {
		return fmt.Errorf(`the %s lacks a list of "fields"`, n)
	}

	for i, v := range list {
		fo, _ := v.(map[string]any)
		f := &field{}
		f.name, _ = fo["name"].(string)
		if err := p.checkName(f.name); err != nil {
			return fmt.Errorf(`the "name" of field %d of %s: %w`, i+1, n, err)
		}
		if _, twice := n.index[f.name]; twice {
			return fmt.Errorf("the %s has the field %s twice", n, f.name)
		}

		if err := p.field(f, fo, namespace); err != nil {
			return source.In(f.name, err)
		}
		n.fields = append(n.fields, f)
		n.index[f.name] = i
	}
	return nil
}

func (p *parser) field(f *field, o map[string]any, namespace string) (err error) {
	if f.aliases, err = stringList(o, "aliases"); err != nil {
		return err
	}
	if order, given := o["order"]; given && !slices.Contains([]string{"ascending", "descending", "ignore"}, strings.ToLower(fmt.Sprint(order))) {
		return fmt.Errorf(`"order": expected ascending, descending or ignore, found %s`, source.Show(order))
	}

	if f.value, f.hasDefault = o["default"]; f.hasDefault {
		p.defaults = append(p.defaults, f)
	}
	if f.of, o["type"], err = p.parse(o["type"], namespace); err != nil {
		return err
	}

	// Java reads the default "0.5" of a float or a double as the number.
	text, quoted := f.value.(string)
	if quoted && p.strictness != source.Strict && (f.of.kind == "float" || f.of.kind == "double") {
		if _, err := strconv.ParseFloat(text, 64); err == nil {
			f.value = json.Number(text)
		}
	}
	return nil
}

package api

import (
	"bytes"
	"encoding"
	"encoding/json"
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"thermocline/cmd/admin/gate"
)

var update = flag.Bool("update", false, "write openapi.json anew")

type object = map[string]any

// The file is what the handlers' table and types say. The other tests hold each answer
// that they get against the file.
func TestOpenAPIIsTrue(t *testing.T) {
	d := describer{t: t, schemas: object{}, types: map[string]reflect.Type{}, comments: map[string]string{}}
	paths := map[string]object{}
	for _, o := range operations {
		method, path, _ := strings.Cut(o.pattern, " ")
		if paths[path] == nil {
			paths[path] = object{}
		}
		paths[path][strings.ToLower(method)] = d.operation(&o)
	}
	want, err := json.MarshalIndent(object{
		"openapi": "3.1.0", "servers": []object{{"url": Prefix}}, "paths": paths,
		"info": object{"title": "Thermocline", "version": "1", "description": "Any broker answers for the whole cluster. Users and ACLs are those of Kafka clients. " +
			"While there are no users, nobody logs in, and only requests from the broker's machine change anything. Names that end in _ms are milliseconds since 1970. Answers may gain fields."},
		"security": []object{{"password": []string{}}, {"token": []string{}}, {"certificate": []string{}}, {}},
		"components": object{
			"schemas":         d.schemas,
			"responses":       object{"Failure": object{"description": "With 429, 503 and 504, trying again may help.", "content": asJSON(d.schema(reflect.TypeFor[Failure]()))}},
			"securitySchemes": object{"password": object{"type": "http", "scheme": "basic"}, "token": object{"type": "http", "scheme": "bearer"}, "certificate": object{"type": "mutualTLS"}},
		},
	}, "", " ")
	if want = append(want, '\n'); err == nil && *update {
		err = os.WriteFile("openapi.json", want, 0o644)
	}
	if err != nil || !*update && !bytes.Equal(want, description) {
		t.Errorf("openapi.json is not what the handlers say (%v): run go test ./cmd/console/api -run TestOpenAPIIsTrue -update", err)
	}
}

// Browsers send a GET for any page, and strangers may read: neither must change anything.
func TestChangesNeedTheRight(t *testing.T) {
	for _, o := range operations {
		changes := o.need == gate.Change || o.need == gate.Administer
		if reads := strings.HasPrefix(o.pattern, "GET "); reads == changes && !strings.HasSuffix(o.pattern, " /session") {
			t.Errorf("%s: its method and what it needs disagree", o.pattern)
		}
	}
}

func asJSON(schema object) object { return object{"application/json": object{"schema": schema}} }

type describer struct {
	t        *testing.T
	schemas  object
	types    map[string]reflect.Type
	comments map[string]string // by package, package.Type and package.Type.Field
}

func (d *describer) operation(o *operation) object {
	content := object{"application/octet-stream": object{}}
	if o.out != reflect.TypeFor[file]() {
		content = asJSON(d.schema(o.out))
	}
	op := object{"summary": o.summary, "responses": object{"200": object{"description": "Done.", "content": content}, "default": object{"$ref": "#/components/responses/Failure"}}}
	if right, ok := map[gate.Need]string{gate.Watch: "Describe", gate.Administer: "Alter"}[o.need]; ok {
		op["description"] = "Needs " + right + " on the cluster."
	}
	var parameters []object
	d.eachField(o.in, func(f reflect.StructField, about string) {
		for _, in := range []string{"path", "query"} {
			if name := f.Tag.Get(in); name != "" {
				parameters = append(parameters, described(object{"name": name, "in": in, "required": in == "path" || f.Tag.Get("required") != "", "schema": d.schema(f.Type)}, about))
				op["parameters"] = parameters
			}
		}
	})
	if body := d.properties(o.in); len(body["properties"].(object)) > 0 {
		op["requestBody"] = object{"content": asJSON(body)}
	}
	return op
}

func described(o object, about string) object {
	if about != "" {
		o["description"] = strings.Join(strings.Fields(about), " ")
	}
	return o
}

func (d *describer) schema(t reflect.Type) object {
	switch zero := reflect.Zero(t); {
	case t.Kind() == reflect.Pointer:
		return d.schema(t.Elem())
	case t.Kind() == reflect.String, t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return object{"type": "string"}
	case t == reflect.TypeFor[[]byte]():
		return object{"type": "string", "contentEncoding": "base64"}
	case t == reflect.TypeFor[map[string]*string]():
		return object{"type": "object", "additionalProperties": object{"type": []string{"string", "null"}}}
	case t.Kind() == reflect.Slice:
		return object{"type": "array", "items": d.schema(t.Elem())}
	case t.Kind() == reflect.Bool:
		return object{"type": "boolean"}
	case zero.CanInt(), zero.CanUint():
		return object{"type": "integer", "format": "int64"}
	case zero.CanFloat():
		return object{"type": "number"}
	}
	if other := d.types[t.Name()]; other != nil && other != t {
		d.t.Errorf("%v and %v have one name", t, other)
	}
	d.types[t.Name()], d.schemas[t.Name()] = t, described(d.properties(t), d.comment(t, ""))
	return object{"$ref": "#/components/schemas/" + t.Name()}
}

func (d *describer) properties(t reflect.Type) object {
	properties, required := object{}, []string{}
	d.eachField(t, func(f reflect.StructField, about string) {
		if name, _, optional := strings.Cut(f.Tag.Get("json"), ","); name != "-" {
			if properties[name] = described(d.schema(f.Type), about); !optional {
				required = append(required, name)
			}
		}
	})
	return object{"type": "object", "properties": properties, "required": required}
}

func (d *describer) eachField(t reflect.Type, fn func(f reflect.StructField, about string)) {
	for f := range t.Fields() {
		if f.Anonymous {
			d.eachField(f.Type, fn)
		} else if f.IsExported() {
			fn(f, d.comment(t, f.Name))
		}
	}
}

// comment is that of a type, or of its field, in the source.
func (d *describer) comment(t reflect.Type, field string) string {
	pkg := t.PkgPath()
	if _, read := d.comments[pkg]; !read {
		d.comments[pkg] = ""
		files, _ := filepath.Glob(filepath.Join("../../..", strings.TrimPrefix(pkg, "thermocline"), "*.go"))
		for _, name := range files {
			d.readComments(pkg, name)
		}
	}
	return d.comments[pkg+"."+t.Name()+"."+field]
}

func (d *describer) readComments(pkg, name string) {
	source, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
	if err != nil {
		d.t.Fatal(err)
	}
	for _, decl := range source.Decls {
		g, ok := decl.(*ast.GenDecl)
		if !ok || g.Tok != token.TYPE {
			continue
		}
		prefix := pkg + "." + g.Specs[0].(*ast.TypeSpec).Name.Name + "."
		d.comments[prefix] = g.Doc.Text()
		for n := range ast.Preorder(g) {
			if f, ok := n.(*ast.Field); ok && len(f.Names) > 0 {
				d.comments[prefix+f.Names[0].Name] = f.Doc.Text()
			}
		}
	}
}

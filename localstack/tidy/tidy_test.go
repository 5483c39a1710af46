package tidy

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/format"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

const module = "thermocline"

// source is one parsed Go file of the tree.
type source struct {
	path string // slash-separated, from the module's root
	pkg  string // directory from the root
	test bool
	text []byte
	file *ast.File
	fset *token.FileSet
}

// tree parses every Go file of the module once.
func tree(t *testing.T) []source {
	t.Helper()
	root := filepath.Join("..", "..")
	if _, err := os.Stat(filepath.Join(root, "go.mod")); err != nil {
		t.Fatalf("the module's root is not where this test expects it: %v", err)
	}
	var out []source
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && (d.Name() == ".git" || d.Name() == "data" || d.Name() == "testdata" || d.Name() == "bin") {
			return filepath.SkipDir
		}
		if d.IsDir() || !strings.HasSuffix(path, ".go") {
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, path, text, parser.ParseComments)
		if err != nil {
			return err
		}
		rel, _ := filepath.Rel(root, path)
		rel = filepath.ToSlash(rel)
		out = append(out, source{path: rel, pkg: filepath.ToSlash(filepath.Dir(rel)), test: strings.HasSuffix(rel, "_test.go"), text: text, file: file, fset: fset})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(out) < 50 {
		t.Fatalf("only %d Go files found: the walk is broken", len(out))
	}
	return out
}

func (s source) imports() []string {
	var out []string
	for _, i := range s.file.Imports {
		p, _ := strconv.Unquote(i.Path.Value)
		out = append(out, p)
	}
	return out
}

// own lists what each part of the module may import of the module: the first
// prefix that matches a package decides.
var own = []struct {
	pkg     string
	allowed []string
}{
	{"wal/vfs", nil},
	{"wal/batch", nil},
	{"wal/sleep", nil},
	{"wal/trace", nil},
	{"wal/tlsconn", nil},
	{"wal/doorway", nil},
	{"wal/transport", []string{"wal/doorway", "wal/tlsconn"}},
	{"wal", []string{"wal"}},
	{"metadata/settings", []string{"wal/batch"}},
	{"metadata/embedded", []string{"metadata", "wal/doorway", "wal/tlsconn", "wal/vfs"}},
	{"metadata", []string{"metadata"}},
	{"tiering/object", []string{"tiering/object", "wal/vfs"}},
	{"tiering/format", []string{"wal/batch", "metadata"}},
	{"tiering", []string{"wal/batch", "wal/sleep", "wal/trace", "metadata", "tiering"}},
	{"index", []string{"wal/batch", "metadata", "tiering/object", "tiering/format"}},
	{"ingest/partition", []string{"wal", "wal/batch", "wal/shard", "metadata", "tiering/format"}},
	{"ingest/wire", []string{"ingest/acl", "ingest/audit", "ingest/quota", "wal/tlsconn", "wal/trace"}},
	{"ingest/journal", nil},
	{"ingest/varint", nil},
	{"ingest/acl", nil},
	{"ingest/quota", nil},
	{"ingest/audit", []string{"ingest/acl", "metadata/settings"}},
	{"ingest/group", []string{"ingest/journal", "metadata/settings"}},
	{"ingest/txn", []string{"ingest/journal", "metadata"}},
	{"ingest/coordinator", []string{"ingest/group", "ingest/journal", "ingest/partition", "ingest/txn", "metadata", "wal/shard"}},
	{"ingest/accord", []string{"ingest/group", "ingest/partition", "ingest/txn", "ingest/varint", "metadata", "wal/shard", "wal/transport"}},
	{"ingest/move", []string{"ingest/journal", "ingest/partition", "ingest/varint", "metadata", "tiering/format", "tiering/object", "wal/sleep"}},
	{"ingest/reach", []string{"metadata"}},
	{"ingest/reconcile", []string{"ingest/partition", "metadata"}},
	{"ingest/retention", []string{"ingest/partition", "metadata", "index", "tiering/format", "wal/batch"}},
	{"ingest/replica", []string{"ingest/partition", "metadata", "wal"}},
	{"ingest/repair", []string{"ingest/replica", "metadata", "wal"}},
	{"ingest/replacement", []string{"ingest/replica", "metadata", "wal/shard"}},
	{"ingest/sealing", []string{"ingest/partition", "ingest/replica", "metadata", "index", "tiering", "wal"}},
	{"ingest/reader", []string{"ingest/partition", "ingest/varint", "metadata", "tiering/format", "wal/transport"}},
	{"ingest/archive", []string{"ingest/partition", "metadata", "tiering", "wal"}},
	{"ingest", []string{"ingest", "wal", "index", "tiering", "metadata"}},
	{"localstack", []string{""}},
	{"cmd", []string{""}},
}

// outside lists libraries that only the named packages may import (tests of
// other packages may use the client libraries too).
var outside = []struct {
	library string
	allowed []string
	tests   bool
}{
	{"github.com/twmb/franz-go/pkg/kmsg", []string{"ingest", "localstack", "cmd"}, true},
	{"github.com/twmb/franz-go/pkg/kfake", nil, true},
	{"github.com/twmb/franz-go", []string{"ingest", "cmd", "localstack"}, true},
	{"github.com/aws/", []string{"tiering/object/s3", "localstack/s3"}, false},
	{"github.com/minio/", []string{"tiering/object/minio"}, false},
	{"github.com/versity/", []string{"localstack/s3"}, false},
	{"go.etcd.io/etcd/client", []string{"metadata/etcd", "metadata/embedded", "cmd"}, true},
	{"go.etcd.io/etcd/server", []string{"metadata/embedded"}, false},
	{"go.etcd.io/raft", []string{"wal/shard", "wal/transport", "localstack/sim"}, true},
	{"go.opentelemetry.io/", []string{"cmd"}, false},
	{"github.com/prometheus/", []string{"cmd"}, false},
	{"github.com/spf13/cobra", []string{"cmd"}, false},
	{"github.com/parquet-go/", []string{"cmd"}, false},
}

func TestImportDirections(t *testing.T) {
	for _, s := range tree(t) {
		for _, imp := range s.imports() {
			if rel, ok := strings.CutPrefix(imp, module+"/"); ok {
				if !s.test && !mayImport(s.pkg, rel) {
					t.Errorf("%s imports %s: %s may not depend on it", s.path, imp, s.pkg)
				}
				continue
			}
			if msg := outsideRule(s, imp); msg != "" {
				t.Error(msg)
			}
		}
	}
}

func mayImport(pkg, rel string) bool {
	for _, rule := range own {
		if !under(pkg, rule.pkg) {
			continue
		}
		if under(rel, pkg) || under(rel, rule.pkg) {
			return true
		}
		for _, a := range rule.allowed {
			if a == "" || under(rel, a) {
				return true
			}
		}
		return false
	}
	return false
}

func outsideRule(s source, imp string) string {
	for _, rule := range outside {
		if !strings.HasPrefix(imp, rule.library) {
			continue
		}
		if s.test && rule.tests {
			return ""
		}
		for _, a := range rule.allowed {
			if under(s.pkg, a) {
				return ""
			}
		}
		return fmt.Sprintf("%s imports %s, which belongs in %v only", s.path, imp, rule.allowed)
	}
	return ""
}

func under(pkg, dir string) bool { return pkg == dir || strings.HasPrefix(pkg, dir+"/") }

// TestPureCore keeps clocks, files, sockets, goroutines and global randomness
// out of the packages that the simulator replays.
func TestPureCore(t *testing.T) {
	pure := map[string][]string{
		"ingest/acl":          nil,
		"ingest/group":        nil,
		"ingest/group/assign": nil,
		"ingest/journal":      nil,
		"ingest/partition":    nil,
		"ingest/txn":          nil,
		"wal/shard":           {"runner.go", "clock.go"},
		"wal":                 {"writer.go"},
	}
	refused := map[string]bool{"net": true, "os": true, "math/rand": true, "math/rand/v2": true, "crypto/rand": true}
	for _, s := range tree(t) {
		except, ok := pure[s.pkg]
		if !ok || s.test || excepted(s.path, except) {
			continue
		}
		for _, imp := range s.imports() {
			if refused[imp] {
				t.Errorf("%s imports %s: the deterministic core may not", s.path, imp)
			}
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				t.Errorf("%s starts a goroutine: the deterministic core may not", s.fset.Position(n.Pos()))
			case *ast.CallExpr:
				if name := callName(n); name == "time.Now" || name == "time.Since" || name == "time.After" {
					t.Errorf("%s calls %s: the deterministic core may not", s.fset.Position(n.Pos()), name)
				}
			}
			return true
		})
	}
}

func excepted(path string, names []string) bool {
	for _, n := range names {
		if filepath.Base(path) == n || strings.HasPrefix(filepath.Base(path), strings.TrimSuffix(n, ".go")+"_") {
			return true
		}
	}
	return false
}

func callName(c *ast.CallExpr) string {
	sel, ok := c.Fun.(*ast.SelectorExpr)
	if !ok {
		return ""
	}
	id, ok := sel.X.(*ast.Ident)
	if !ok {
		return ""
	}
	return id.Name + "." + sel.Sel.Name
}

func TestFormatted(t *testing.T) {
	for _, s := range tree(t) {
		want, err := format.Source(s.text)
		if err != nil {
			t.Errorf("%s: %v", s.path, err)
		} else if !bytes.Equal(want, s.text) {
			t.Errorf("%s is not formatted: run make fmt", s.path)
		}
	}
}

func TestForbiddenCalls(t *testing.T) {
	for _, s := range tree(t) {
		ast.Inspect(s.file, func(n ast.Node) bool {
			c, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			name := callName(c)
			switch {
			case s.test && name == "time.Sleep":
				t.Errorf("%s sleeps: wait for the condition instead", s.fset.Position(c.Pos()))
			case s.test && (name == "t.Skip" || name == "t.Skipf" || name == "t.SkipNow"):
				t.Errorf("%s skips: a check that lacks something fails and says what to install", s.fset.Position(c.Pos()))
			case !s.test && !under(s.pkg, "cmd") && (name == "os.Exit" || name == "log.Fatal" || name == "log.Fatalf"):
				t.Errorf("%s ends the process: only cmd may", s.fset.Position(c.Pos()))
			case !s.test && !under(s.pkg, "cmd") && (name == "fmt.Println" || name == "fmt.Printf"):
				t.Errorf("%s prints: return or log instead", s.fset.Position(c.Pos()))
			}
			return true
		})
	}
}

func TestPackageNames(t *testing.T) {
	refused := map[string]bool{"util": true, "utils": true, "common": true, "helper": true, "helpers": true, "misc": true, "base": true, "types": true}
	for _, s := range tree(t) {
		if name := strings.TrimSuffix(s.file.Name.Name, "_test"); refused[name] {
			t.Errorf("%s: a package is named by what it holds, not %q", s.path, name)
		}
	}
}

func TestDocumentedExports(t *testing.T) {
	documented := map[string]bool{}
	for _, s := range tree(t) {
		if s.file.Doc != nil {
			documented[s.pkg] = true
		}
		if s.test {
			continue
		}
		for _, d := range s.file.Decls {
			undocumented(s, d, func(pos token.Pos, name string) {
				t.Errorf("%s: exported %s has no comment", s.fset.Position(pos), name)
			})
		}
	}
	for _, s := range tree(t) {
		if !documented[s.pkg] {
			t.Errorf("package %s has no package comment", s.pkg)
			documented[s.pkg] = true
		}
	}
}

func undocumented(s source, d ast.Decl, report func(token.Pos, string)) {
	switch d := d.(type) {
	case *ast.FuncDecl:
		if d.Name.IsExported() && d.Doc == nil && exportedReceiver(d) {
			report(d.Pos(), d.Name.Name)
		}
	case *ast.GenDecl:
		for _, spec := range d.Specs {
			switch spec := spec.(type) {
			case *ast.TypeSpec:
				if spec.Name.IsExported() && d.Doc == nil && spec.Doc == nil && spec.Comment == nil {
					report(spec.Pos(), spec.Name.Name)
				}
			case *ast.ValueSpec:
				if spec.Names[0].IsExported() && d.Doc == nil && spec.Doc == nil && spec.Comment == nil {
					report(spec.Pos(), spec.Names[0].Name)
				}
			}
		}
	}
}

func exportedReceiver(d *ast.FuncDecl) bool {
	if d.Recv == nil {
		return true
	}
	typ := d.Recv.List[0].Type
	if star, ok := typ.(*ast.StarExpr); ok {
		typ = star.X
	}
	if id, ok := typ.(*ast.Ident); ok {
		return id.IsExported()
	}
	return true
}

// Sizes that keep a reader's head above water.
const (
	maxFunctionLines = 70
	maxFileLines     = 1000
)

func TestSizes(t *testing.T) {
	for _, s := range tree(t) {
		if n := bytes.Count(s.text, []byte("\n")); n > maxFileLines {
			t.Errorf("%s has %d lines; split it (limit %d)", s.path, n, maxFileLines)
		}
		if s.test {
			continue
		}
		for _, d := range s.file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			lines := s.fset.Position(f.End()).Line - s.fset.Position(f.Pos()).Line + 1
			if lines > maxFunctionLines {
				t.Errorf("%s: %s has %d lines; split it (limit %d)", s.fset.Position(f.Pos()), f.Name.Name, lines, maxFunctionLines)
			}
		}
	}
}

// shape is the size of a type or a package. What is larger than a newcomer can hold in
// mind is several things: split it by its rules, not by its files.
type shape struct{ methods, fields, files int }

// largest bounds every type and package (files without tests); roomy are those that were
// larger when the bounds were set: they may shrink. A table of settings, options or
// figures has many fields and one rule, and is named here too.
var (
	largest = shape{methods: 45, fields: 26, files: 40}
	roomy   = map[string]shape{
		"cmd/config.Config":                 {fields: 42},
		"cmd/thermocline":                   {files: 45},
		"ingest":                            {files: 75},
		"localstack/differential.generator": {methods: 48},
		"localstack/sim.Counts":             {fields: 36},
		"localstack/sim.plan":               {fields: 36},
		"localstack/sim.world":              {methods: 100},
	}
)

func TestShapes(t *testing.T) {
	found := map[string]shape{}
	for _, s := range tree(t) {
		if s.test {
			continue
		}
		at := found[s.pkg]
		at.files++
		found[s.pkg] = at
		for _, d := range s.file.Decls {
			measure(d, func(name string, methods, fields int) {
				at := found[s.pkg+"."+name]
				at.methods += methods
				at.fields += fields
				found[s.pkg+"."+name] = at
			})
		}
	}
	for name, is := range found {
		most := largest
		own := roomy[name]
		most.methods, most.fields, most.files = max(most.methods, own.methods), max(most.fields, own.fields), max(most.files, own.files)
		if is.methods > most.methods || is.fields > most.fields || is.files > most.files {
			t.Errorf("%s: %+v is more than a reader holds in mind (limit %+v): give what has rules of its own a type or package of its own", name, is, most)
		}
	}
	for name := range roomy {
		if found[name] == (shape{}) {
			t.Errorf("%s has a bound of its own and does not exist", name)
		}
	}
}

// measure tells the methods and fields that a declaration adds to a type.
func measure(d ast.Decl, add func(name string, methods, fields int)) {
	switch d := d.(type) {
	case *ast.FuncDecl:
		if d.Recv != nil {
			add(receiver(d.Recv.List[0].Type), 1, 0)
		}
	case *ast.GenDecl:
		for _, spec := range d.Specs {
			if typ, ok := spec.(*ast.TypeSpec); ok {
				if s, ok := typ.Type.(*ast.StructType); ok {
					add(typ.Name.Name, 0, s.Fields.NumFields())
				}
			}
		}
	}
}

// receiver names the type of a method's receiver.
func receiver(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.StarExpr:
		return receiver(e.X)
	case *ast.IndexExpr:
		return receiver(e.X)
	case *ast.IndexListExpr:
		return receiver(e.X)
	case *ast.Ident:
		return e.Name
	}
	return ""
}

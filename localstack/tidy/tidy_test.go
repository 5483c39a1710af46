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

var parsedTree []source

// tree parses every Go file of the module once.
func tree(t *testing.T) []source {
	t.Helper()
	if parsedTree != nil {
		return parsedTree
	}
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
	parsedTree = out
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
	{"github.com/aws/", []string{"tiering/object/s3", "localstack/s3", "cmd/catalog"}, false},
	{"github.com/minio/", []string{"tiering/object/minio"}, false},
	{"github.com/versity/", []string{"localstack/s3"}, false},
	{"go.etcd.io/etcd/client", []string{"metadata/etcd", "metadata/embedded", "cmd"}, true},
	{"go.etcd.io/etcd/server", []string{"metadata/embedded"}, false},
	{"go.etcd.io/raft", []string{"wal/shard", "wal/transport", "localstack/sim"}, true},
	{"go.opentelemetry.io/", []string{"cmd"}, false},
	{"github.com/prometheus/", []string{"cmd"}, false},
	{"github.com/spf13/cobra", []string{"cmd"}, false},
	{"github.com/parquet-go/", []string{"cmd", "tiering/iceberg", "ingest/upkeep/tables", "localstack/compat", "metadata/schema/internal/jsonread", "metadata/schema/internal/connectjson", "metadata/schema/internal/infer"}, false},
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
		"ingest/acl":                nil,
		"ingest/group":              nil,
		"ingest/group/assign":       nil,
		"ingest/group/topology":     nil,
		"ingest/insync/witness":     {"witness.go", "doubt.go", "peers.go"},
		"ingest/journal":            nil,
		"ingest/partition":          nil,
		"ingest/partition/delivery": nil,
		"ingest/txn":                nil,
		"metadata/schema":           nil,
		"wal":                       {"writer.go"},
		"wal/shard":                 {"runner.go", "clock.go"},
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
			case name == "processes.Start":
				t.Errorf("%s starts a cluster by itself: use clustertest.Start, or processes.StartReady without a testing.T", s.fset.Position(c.Pos()))
			case !s.test && !under(s.pkg, "cmd") && (name == "os.Exit" || name == "log.Fatal" || name == "log.Fatalf"):
				t.Errorf("%s ends the process: only cmd may", s.fset.Position(c.Pos()))
			case !s.test && !under(s.pkg, "cmd") && (name == "fmt.Println" || name == "fmt.Printf"):
				t.Errorf("%s prints: return or log instead", s.fset.Position(c.Pos()))
			}
			return true
		})
	}
}

// Any other client drops a response that takes more than ten seconds, so a slow link would copy nothing.
func TestTheMirrorMakesOnlyPatientClients(t *testing.T) {
	for _, s := range tree(t) {
		if s.pkg != "cmd/mirror" || s.test || s.path == "cmd/mirror/slow_link.go" {
			continue
		}

		ast.Inspect(s.file, func(n ast.Node) bool {
			if c, ok := n.(*ast.CallExpr); ok {
				if called, ok := c.Fun.(*ast.SelectorExpr); ok && (called.Sel.Name == "Client" || callName(c) == "kgo.NewClient") {
					t.Errorf("%s makes a client by itself: use patientClient", s.fset.Position(c.Pos()))
				}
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

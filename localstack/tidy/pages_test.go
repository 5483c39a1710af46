package tidy

import (
	"go/ast"
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

var repository = os.DirFS("../..")

// pages returns the text of the documentation, by path from the module's root.
func pages(t *testing.T) map[string]string {
	t.Helper()
	names := []string{"README.md", "ARCHITECTURE.md", "CHANGELOG.md", "deploy/README.md"}
	for _, pattern := range []string{"docs/*.md", "docs/internals/*.md"} {
		matches, err := fs.Glob(repository, pattern)
		if err != nil {
			t.Fatal(err)
		}
		names = append(names, matches...)
	}

	out := map[string]string{}
	for _, name := range names {
		text, err := fs.ReadFile(repository, name)
		if err != nil {
			t.Fatal(err)
		}
		out[name] = string(text)
	}
	return out
}

// TestArchitectureIsAMap wants each package in a room that ARCHITECTURE.md names.
func TestArchitectureIsAMap(t *testing.T) {
	text := pages(t)["ARCHITECTURE.md"]
	folders := map[string]bool{}
	for _, s := range tree(t) {
		folders[s.pkg] = true
	}
	for folder := range folders {
		named := strings.Contains(text, "`"+folder+"`")
		for dir := path.Dir(folder); !named && (strings.Contains(dir, "/") || dir == "localstack"); dir = path.Dir(dir) {
			named = strings.Contains(text, "`"+dir+"`") // a part of that room
		}
		if !named {
			t.Errorf("ARCHITECTURE.md does not name the room %s", folder)
		}
	}
}

// TestPagesNameWhatExists checks the tests, folders and files that the documentation names.
func TestPagesNameWhatExists(t *testing.T) {
	functions := map[string]bool{}
	for _, s := range tree(t) {
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok {
				functions[f.Name.Name] = true
			}
		}
	}
	tests := regexp.MustCompile(`\b(Test|Fuzz)[A-Z]\w+`)
	paths := regexp.MustCompile("`((?:cmd|index|ingest|localstack|metadata|tiering|wal)/[\\w/]+(?:\\.go)?)`")
	named := 0
	for page, text := range pages(t) {
		for _, name := range tests.FindAllString(text, -1) {
			named++
			if !functions[name] {
				t.Errorf("%s names %s, which does not exist", page, name)
			}
		}
		for _, m := range paths.FindAllStringSubmatch(text, -1) {
			if _, err := fs.Stat(repository, m[1]); err != nil {
				t.Errorf("%s names %s, which does not exist", page, m[1])
			}
		}
	}
	if named < 10 {
		t.Fatalf("only %d tests are named", named)
	}
}

// TestLinks follows each link between pages to its file and heading.
func TestLinks(t *testing.T) {
	links := regexp.MustCompile(`\]\(([^):#]*)#?([^):]*)\)`)
	anchors := strings.NewReplacer(" ", "-", ",", "", ":", "")
	for page, text := range pages(t) {
		for _, m := range links.FindAllStringSubmatch(text, -1) {
			file, heading := page, m[2]
			if m[1] != "" {
				file = path.Join(path.Dir(page), m[1])
			}
			target, err := fs.ReadFile(repository, file)
			if err != nil {
				t.Errorf("%s has a broken link: %v", page, err)
			} else if heading != "" && !strings.Contains(anchors.Replace(strings.ToLower(string(target))), "#-"+heading+"\n") {
				t.Errorf("%s links to the heading %s, which %s does not have", page, heading, file)
			}
		}
	}
}

// TestUsersPagesNameNoTestOrCommit keeps what only developers can use in docs/internals. The
// changelog may name commits, because two releases have the same version number.
func TestUsersPagesNameNoTestOrCommit(t *testing.T) {
	tests := regexp.MustCompile(`\b(Test|Fuzz|Benchmark)[A-Z]\w+|\bgo test\b`)
	hexWords := regexp.MustCompile(`\b[0-9a-f]{7,40}\b`)

	for page, text := range pages(t) {
		if page == "ARCHITECTURE.md" || path.Dir(page) == "docs/internals" {
			continue
		}

		for _, name := range tests.FindAllString(text, -1) {
			t.Errorf("%s is for users and names %q: move that to docs/internals", page, name)
		}
		if page == "CHANGELOG.md" {
			continue
		}

		for _, word := range hexWords.FindAllString(text, -1) {
			// Digits alone are a number, and letters alone a word.
			if strings.ContainsAny(word, "0123456789") && strings.ContainsAny(word, "abcdef") {
				t.Errorf("%s is for users and names the commit %s: name the version instead", page, word)
			}
		}
	}
}

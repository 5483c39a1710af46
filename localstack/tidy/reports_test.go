package tidy

import (
	"go/ast"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// TestReportsAreTried: no row of the table of fault reports is missing, each names tests,
// and each of these is in the package that stands before it.
func TestReportsAreTried(t *testing.T) {
	text, err := os.ReadFile("../faults/REPORTS.md")
	if err != nil {
		t.Fatal(err)
	}
	tests := map[[2]string]bool{}
	for _, s := range tree(t) {
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && s.test && strings.HasPrefix(f.Name.Name, "Test") {
				tests[[2]string{s.pkg, f.Name.Name}] = true
			}
		}
	}
	rows := regexp.MustCompile(`(?m)^\| (\d+) \|.*\|(.*)\|$`).FindAllStringSubmatch(string(text), -1)
	if len(rows) < 44 {
		t.Errorf("only %d reports", len(rows))
	}
	for i, row := range rows {
		if row[1] != strconv.Itoa(i+1) {
			t.Errorf("row %d has the number %s", i+1, row[1])
		}
		for list := range strings.SplitSeq(row[2], ";") {
			pkg, names, _ := strings.Cut(strings.Trim(list, " `"), "` ")
			for name := range strings.SplitSeq(names, ", ") {
				if !tests[[2]string{pkg, name}] {
					t.Errorf("report %s: %s has no test %q", row[1], pkg, name)
				}
			}
		}
	}
}

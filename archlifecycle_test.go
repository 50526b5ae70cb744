package skerry

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
	"testing"
)

// The engine calls the instances through an interface, and they never call it.
func TestKindsDoNotImportTheEngine(t *testing.T) {
	kinds := []string{"instances", "instancecmd", "ranks", "toolhost"}
	found := 0
	for _, p := range packages(t) {
		if !slices.Contains(kinds, strings.TrimPrefix(p.ImportPath, module+"runnerd/internal/")) {
			continue
		}
		found++
		if slices.Contains(p.Imports, module+"runnerd/execution") {
			t.Errorf("%s imports the engine; use runnerd/internal/live", p.ImportPath)
		}
	}
	if found != len(kinds) {
		t.Errorf("found %d of %v", found, kinds)
	}
}

func TestAnExecutionsKindIsChosenOnce(t *testing.T) {
	var files []string
	for _, p := range packages(t) {
		if !slices.Contains([]string{"execution", "internal/live", "internal/launch"}, strings.TrimPrefix(p.ImportPath, module+"runnerd/")) {
			continue
		}
		for _, name := range p.GoFiles {
			for n := range ast.Preorder(parseSource(t, p.ImportPath, name)) {
				if test, ok := n.(*ast.BinaryExpr); ok && types.ExprString(test.Y) == "nil" && isKind(test.X) {
					files = append(files, p.Name+"/"+name)
				}
			}
		}
	}
	slices.Sort(files)
	if files = slices.Compact(files); !slices.Equal(files, []string{"execution/plan.go", "launch/plan.go"}) {
		t.Errorf("%v test an execution's kind; only plan.go may, so extend live.Plan, or the plan or hooks of launch", files)
	}
}

func isKind(e ast.Expr) bool {
	field, ok := e.(*ast.SelectorExpr)
	return ok && slices.Contains([]string{"Instance", "Rank", "Build", "Job", "worker"}, field.Sel.Name)
}

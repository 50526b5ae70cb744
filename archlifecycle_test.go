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
	kinds := []string{"instance/instances", "instance/instancecmd", "exec/ranks", "tools/toolhost"}
	found := 0
	for _, p := range packages(t) {
		if !slices.Contains(kinds, strings.TrimPrefix(p.ImportPath, module+"runnerd/internal/")) {
			continue
		}
		found++
		if slices.Contains(p.Imports, module+"runnerd/execution") {
			t.Errorf("%s imports the engine; use runnerd/internal/exec/live", p.ImportPath)
		}
	}
	if found != len(kinds) {
		t.Errorf("found %d of %v", found, kinds)
	}
}

// instanceParts lists what the parts of an instance must not depend on, even indirectly.
var instanceParts = map[string][]string{
	"instances":     {"execution", "internal/exec/launch", "internal/instance/services", "internal/instance/instancehost"},
	"instancestate": {"internal/instance/instances", "internal/instance/volumes", "internal/instance/groups"},
	"volumes":       {"internal/instance/instancestate", "internal/instance/groups"},
	"groups":        {"internal/instance/instancestate", "internal/instance/volumes"},
}

// A function that submits an execution would hide a dependency on the engine, and would need the execution's type.
func TestInstancePartsStayApart(t *testing.T) {
	for name, forbidden := range instanceParts {
		p := packageAt(t, "runnerd/internal/instance/"+name)
		for _, dep := range forbidden {
			if slices.Contains(p.Deps, packageAt(t, "runnerd/"+dep).ImportPath) {
				t.Errorf("%s depends on runnerd/%s", p.Name, dep)
			}
		}
		for _, name := range p.GoFiles {
			for n := range ast.Preorder(parseSource(t, p.ImportPath, name)) {
				if e, ok := n.(*ast.SelectorExpr); ok && types.ExprString(e) == "skerryv1.Execution" {
					t.Errorf("%s/%s handles an execution; that belongs in package services", p.Name, name)
				}
			}
		}
	}
}

func TestAnExecutionsKindIsChosenOnce(t *testing.T) {
	var files []string
	for _, dir := range []string{"execution", "internal/exec/live", "internal/exec/launch"} {
		p := packageAt(t, "runnerd/"+dir)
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

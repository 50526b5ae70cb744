package skerry

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"slices"
	"strings"
	"testing"
)

func parseSource(t *testing.T, pkg, name string) *ast.File {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path.Join(strings.TrimPrefix(pkg, module), name), nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// runnerHolders lists, for a package's central types, its other types that may have them
// in a field. The rest get only what they use.
var runnerHolders = map[string]map[string][]string{
	"runnerd/rpc":       {"Services": {}, "Config": {"Services"}},
	"runnerd/execution": {"Engine": {}, "Config": {"Engine"}},
	"runnerd/workspace": {"Manager": {"Workspace"}, "Workspace": {"Manager", "Import"}, "Config": {"Manager"}},
}

func TestRunnerPartsHoldOnlyTheirOwnState(t *testing.T) {
	for _, p := range packages(t) {
		holders := runnerHolders[strings.TrimPrefix(p.ImportPath, module)]
		if holders == nil {
			continue
		}
		for _, name := range p.GoFiles {
			ast.PreorderStack(parseSource(t, p.ImportPath, name), nil, func(n ast.Node, above []ast.Node) bool {
				if id, ok := n.(*ast.Ident); ok && holders[id.Name] != nil && len(above) > 2 {
					if spec, ok := above[2].(*ast.TypeSpec); ok && id != spec.Name && !slices.Contains(holders[id.Name], spec.Name.Name) {
						t.Errorf("%s.%s holds %s; give it only what it uses", p.Name, spec.Name, id)
					}
				}
				if field, ok := n.(*ast.Field); ok {
					field.Names = nil // only its type counts
				}
				_, imported := n.(*ast.SelectorExpr)
				return !imported
			})
		}
	}
}

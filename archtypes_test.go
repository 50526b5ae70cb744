package skerry

import (
	"cmp"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"slices"
	"strings"
	"testing"
)

// typeIndex describes types, by import path and name.
type typeIndex map[string]*struct{ methods, embedded []string }

func (h typeIndex) add(typ string, methods, embedded []string) {
	if h[typ] == nil {
		h[typ] = &struct{ methods, embedded []string }{}
	}
	h[typ].methods, h[typ].embedded = append(h[typ].methods, methods...), append(h[typ].embedded, embedded...)
}

func (h typeIndex) addFile(pkg string, file *ast.File) {
	resolve := func(e ast.Expr) string {
		name, _, _ := strings.Cut(strings.TrimPrefix(types.ExprString(e), "*"), "[")
		for _, spec := range file.Imports {
			from := strings.Trim(spec.Path.Value, `"`)
			if rest, ok := strings.CutPrefix(name, cmp.Or(spec.Name, ast.NewIdent(path.Base(from))).Name+"."); ok {
				return from + "." + rest
			}
		}
		return pkg + "." + name
	}
	ast.Inspect(file, func(n ast.Node) bool {
		if f, ok := n.(*ast.FuncDecl); ok && f.Recv != nil {
			h.add(resolve(f.Recv.List[0].Type), []string{f.Name.Name}, nil)
		}
		if spec, ok := n.(*ast.TypeSpec); ok {
			var fields []*ast.Field
			switch typ := spec.Type.(type) {
			case *ast.StructType:
				fields = typ.Fields.List
			case *ast.InterfaceType:
				fields = typ.Methods.List
			}
			// A struct whose only field points to another type is a view of that type's state.
			if len(fields) == 1 {
				if to, ok := fields[0].Type.(*ast.StarExpr); ok && strings.HasPrefix(resolve(to), pkg+".") {
					h.add(resolve(to), nil, []string{resolve(spec.Name)})
				}
			}
			for _, field := range fields {
				if field.Names == nil {
					h.add(resolve(spec.Name), nil, []string{resolve(field.Type)})
				} else if _, ok := spec.Type.(*ast.InterfaceType); ok {
					h.add(resolve(spec.Name), []string{field.Names[0].Name}, nil)
				}
			}
		}
		return true
	})
}

// methods counts a type's methods, with those of the types that it embeds and of its wrappers.
func (h typeIndex) methods(typ string, visited map[string]bool) int {
	if h[typ] == nil || visited[typ] {
		return 0
	}
	visited[typ] = true
	n := len(h[typ].methods)
	for _, embedded := range h[typ].embedded {
		n += h.methods(embedded, visited)
	}
	return n
}

func parseSource(t *testing.T, pkg, name string) *ast.File {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), path.Join(strings.TrimPrefix(pkg, module), name), nil, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	return file
}

func TestCoordinatorTypesStaySmall(t *testing.T) {
	all := typeIndex{}
	for _, p := range packages(t) {
		if a := area(p.ImportPath); !slices.Contains(libraries("coordinator", "api"), a) { // generated methods do not count
			continue
		}
		for _, name := range p.GoFiles {
			all.addFile(p.ImportPath, parseSource(t, p.ImportPath, name))
		}
	}
	if all[module+"coordinator.Coordinator"] == nil {
		t.Fatal("found no methods of Coordinator")
	}
	for typ := range all {
		limited := strings.HasPrefix(typ, module+"coordinator.") || strings.HasPrefix(typ, module+"coordinator/internal/")
		if n, most := all.methods(typ, map[string]bool{}), cmp.Or(largeTypes[strings.TrimPrefix(typ, module)], 30); limited && n > most {
			t.Errorf("%s has %d methods, including embedded types and wrappers; split it to stay within %d", typ, n, most)
		}
	}
}

// largeTypes may keep more methods than their limit, but not gain any.
var largeTypes = map[string]int{"coordinator/internal/exec/routing.Router": 42, "runnerd/journal.Journal": 67, "runnerd/workspace.Workspace": 73}

// The released methods in forward.go do not count, as long as each only calls another type.
func TestRunnerTypesStaySmall(t *testing.T) {
	all := typeIndex{}
	for _, p := range packages(t) {
		if area(p.ImportPath) != "runnerd" {
			continue
		}
		for _, name := range p.GoFiles {
			file := parseSource(t, p.ImportPath, name)
			file.Decls = slices.DeleteFunc(file.Decls, func(d ast.Decl) bool {
				f, ok := d.(*ast.FuncDecl)
				return ok && name == "forward.go" && f.Name.IsExported() && len(f.Body.List) == 1
			})
			all.addFile(p.ImportPath, file)
		}
	}
	if all[module+"runnerd/execution.Engine"] == nil {
		t.Fatal("found no methods of Engine")
	}
	for typ := range all {
		if n, most := all.methods(typ, map[string]bool{}), cmp.Or(largeTypes[strings.TrimPrefix(typ, module)], 45); n > most {
			t.Errorf("%s has %d methods, including embedded types and wrappers; split it to stay within %d", typ, n, most)
		}
	}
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

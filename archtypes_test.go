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
				if to, ok := fields[0].Type.(*ast.StarExpr); ok && isLocal(to) {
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

// isLocal reports whether a type is declared in the package that names it.
func isLocal(typ ast.Expr) bool {
	name, _, _ := strings.Cut(types.ExprString(typ), "[")
	return !strings.Contains(name, ".")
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

// largeTypes may keep more methods than their limit, but not gain any. Split one when you next work in it.
var largeTypes = map[string]int{
	"cas.Store":                                         159,
	"cas.walker":                                        53,
	"cmd/skerry/internal/cli.app":                       66,
	"cmd/skerry/internal/personal.Cluster":              58,
	"coordinator/internal/exec/routing.Router":          42,
	"coordinator/state.Reader":                          107,
	"coordinator/state.processor":                       230,
	"envmgr.Service":                                    93,
	"internal/adapter/docker/internal/containers.box":   86,
	"internal/adapter/docker/internal/containers.draft": 47,
	"internal/format/depfile.parser":                    57,
	"npu.Keeper":                                        83,
	"npu/ascend.Driver":                                 55,
	"npu/ascend.sandboxedQuery":                         57,
	"runnerd/devices.Devices":                           91,
	"runnerd/journal.Journal":                           67,
	"runnerd/workspace.Workspace":                       73,
	"sandbox.Policy":                                    59,
}

// methodLimit returns the most methods that a type may have.
func methodLimit(typ string) int {
	if strings.HasPrefix(typ, "coordinator.") || strings.HasPrefix(typ, "coordinator/internal/") {
		return 30
	}
	return 45
}

// productTypes leaves out generated code and fixtures. The runner's released methods
// in forward.go do not count either, as long as each only calls another type.
func productTypes(t *testing.T) typeIndex {
	all := typeIndex{}
	for _, p := range packages(t) {
		if slices.Contains([]string{"", "e2e", "testkit"}, area(p.ImportPath)) || strings.HasSuffix(p.Name, "test") {
			continue
		}
		for _, name := range p.GoFiles {
			if strings.HasSuffix(name, ".pb.go") || strings.HasSuffix(name, ".connect.go") {
				continue
			}
			file := parseSource(t, p.ImportPath, name)
			file.Decls = slices.DeleteFunc(file.Decls, func(d ast.Decl) bool {
				f, ok := d.(*ast.FuncDecl)
				return ok && area(p.ImportPath) == "runnerd" && name == "forward.go" && f.Name.IsExported() && len(f.Body.List) == 1
			})
			all.addFile(p.ImportPath, file)
		}
	}
	return all
}

func TestTypesStaySmall(t *testing.T) {
	all := productTypes(t)
	for typ := range all {
		name := strings.TrimPrefix(typ, module)
		most := cmp.Or(largeTypes[name], methodLimit(name))
		if n := all.methods(typ, map[string]bool{}); n > most {
			t.Errorf("%s has %d methods, including embedded types and wrappers; split it to stay within %d", name, n, most)
		}
	}
	for name, most := range largeTypes {
		if n := all.methods(module+name, map[string]bool{}); n < most {
			t.Errorf("%s has only %d methods; lower or remove its entry in largeTypes", name, n)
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

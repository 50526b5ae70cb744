package skerry

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path"
	"slices"
	"strings"
	"testing"
)

// calls reports whether node has a call of one of the functions.
func calls(node ast.Node, names ...string) bool {
	for n := range ast.Preorder(node) {
		if call, ok := n.(*ast.CallExpr); ok && slices.Contains(names, types.ExprString(call.Fun)) {
			return true
		}
	}
	return false
}

// hiddenPanics lists the functions of a file that would survive a panic without reporting it.
func hiddenPanics(file *ast.File) (found []string) {
	for _, decl := range file.Decls {
		f, ok := decl.(*ast.FuncDecl)
		if !ok {
			continue
		}
		if calls(f, "recover") && !calls(f, "panics.Report", "Report") {
			found = append(found, f.Name.Name+" recovers without panics.Report")
		}
		serves := calls(f, "http.Serve", "http.ServeTLS", "http.ListenAndServe", "http.ListenAndServeTLS")
		for n := range ast.Preorder(f) {
			if literal, ok := n.(*ast.CompositeLit); ok && literal.Type != nil && types.ExprString(literal.Type) == "http.Server" {
				serves = true
			}
		}
		if serves && !calls(f, "panics.Handler") {
			found = append(found, f.Name.Name+" serves HTTP without panics.Handler")
		}
	}
	return found
}

func TestEveryRecoveredPanicIsReported(t *testing.T) {
	// This one restores the terminal and panics again.
	const exempt = "cmd/skerry/internal/cli/session.go"
	for _, p := range packages(t) {
		if from := area(p.ImportPath); from == "" || from == "e2e" || from == "deploy" || strings.HasSuffix(p.Name, "test") {
			continue
		}
		for _, name := range p.GoFiles {
			name = path.Join(strings.TrimPrefix(p.ImportPath, module), name)
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			if found := hiddenPanics(file); len(found) > 0 && name != exempt {
				t.Errorf("%s: %s", name, strings.Join(found, "; "))
			}
		}
	}
}

func TestHiddenPanicsAreFound(t *testing.T) {
	const source = `package p
func a() { defer func() { _ = recover() }() }
func b() { _ = &http.Server{Handler: h} }
func c() { _ = &http.Server{Handler: panics.Handler(nil, h)}; defer func() { panics.Report(nil, "c", recover()) }() }`
	file, err := parser.ParseFile(token.NewFileSet(), "", source, 0)
	if err != nil {
		t.Fatal(err)
	}
	if found := hiddenPanics(file); len(found) != 2 || found[0][0] != 'a' || found[1][0] != 'b' {
		t.Errorf("found %q", found)
	}
}

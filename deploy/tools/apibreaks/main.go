// Command apibreaks prints the incompatible changes to the importable packages between
// two checkouts of a module: apibreaks OLD_DIR NEW_DIR. Their lines start with "-", and
// those about new exported names with "+".
//
// The apidiff command reports every type that moved behind an alias as changed. This
// one compares such a type's fields and methods.
package main

import (
	"fmt"
	"go/token"
	"go/types"
	"log"
	"os"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

var files = token.NewFileSet()

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: apibreaks OLD_DIR NEW_DIR")
	}
	old, current := load(os.Args[1]), load(os.Args[2])
	printAdditions(old, current)
	for _, c := range apidiff.ModuleChanges(old, current).Changes {
		if !c.Compatible {
			fmt.Println("-", c.Message)
		}
	}
}

func load(dir string) *apidiff.Module {
	const mode = packages.NeedName | packages.NeedFiles | packages.NeedImports | packages.NeedTypes | packages.NeedModule
	all, err := packages.Load(&packages.Config{Dir: dir, Mode: mode, Fset: files}, "./...")
	if err != nil || len(all) == 0 || packages.PrintErrors(all) > 0 {
		log.Fatalf("cannot load the packages in %s: %v", dir, err)
	}
	module := &apidiff.Module{Path: all[0].Module.Path}
	for _, p := range all {
		if p.Name != "main" && len(p.GoFiles) > 0 && !internal(p.Types) {
			adoptAliases(p.Types)
			module.Packages = append(module.Packages, p.Types)
		}
	}
	packages.Visit(all, nil, func(p *packages.Package) {
		if internal(p.Types) && strings.HasPrefix(p.PkgPath, module.Path+"/") {
			forgetPath(p.Types)
		}
	})
	return module
}

// forgetPath identifies the types of an internal package by its name alone. No program can
// import that package, so moving it to another directory breaks none.
func forgetPath(p *types.Package) {
	anywhere := types.NewPackage("internal/"+p.Name(), p.Name())
	for _, name := range p.Scope().Names() {
		if t, ok := p.Scope().Lookup(name).(*types.TypeName); ok && t.Pkg() == p {
			*t = *types.NewTypeName(t.Pos(), anywhere, name, t.Type())
		}
	}
}

func internal(p *types.Package) bool { return p != nil && strings.Contains(p.Path()+"/", "/internal/") }

// adoptAliases makes p the owner of the internal types that it exports by an alias.
func adoptAliases(p *types.Package) {
	for _, name := range p.Scope().Names() {
		alias, ok := p.Scope().Lookup(name).(*types.TypeName)
		if !ok || !alias.Exported() {
			continue
		}
		if target, ok := types.Unalias(alias.Type()).(*types.Named); ok && internal(target.Obj().Pkg()) {
			*target.Obj() = *types.NewTypeName(alias.Pos(), p, name, target)
		}
	}
}

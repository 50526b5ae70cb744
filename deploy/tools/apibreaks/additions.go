package main

import (
	"fmt"
	"go/types"
	"maps"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// printAdditions lists the new hand-written names, and counts the generated ones by package.
// apidiff would omit the members of a new type, which are promises too.
func printAdditions(old, current *apidiff.Module) {
	before, after := exportedNames(old), exportedNames(current)
	var written []string
	generated := map[string]int{}
	for name, object := range after {
		switch file := files.Position(object.Pos()).Filename; {
		case before[name] != nil:
		case strings.HasSuffix(file, ".pb.go") || strings.HasSuffix(file, ".connect.go"):
			generated[strings.TrimPrefix(object.Pkg().Path(), current.Path+"/")]++
		default:
			written = append(written, name)
		}
	}
	slices.Sort(written)
	fmt.Printf("+ %d hand-written\n", len(written))
	for _, name := range written {
		fmt.Println("+  ", name)
	}
	for _, path := range slices.Sorted(maps.Keys(generated)) {
		fmt.Printf("+ %d generated in %s\n", generated[path], path)
	}
}

func exportedNames(m *apidiff.Module) map[string]types.Object {
	all := map[string]types.Object{}
	for _, p := range m.Packages {
		for _, name := range p.Scope().Names() {
			object := p.Scope().Lookup(name)
			if !object.Exported() {
				continue
			}
			full := strings.TrimPrefix(p.Path(), m.Path+"/") + "." + name
			all[full] = object
			for _, member := range members(object) {
				if member.Exported() {
					all[full+"."+member.Name()] = member
				}
			}
		}
	}
	return all
}

// members returns a type's methods and fields, with the promoted ones.
func members(object types.Object) (all []types.Object) {
	if _, ok := object.(*types.TypeName); !ok {
		return nil
	}
	for _, receiver := range []types.Type{object.Type(), types.NewPointer(object.Type())} {
		for method := range types.NewMethodSet(receiver).Methods() {
			all = append(all, method.Obj())
		}
	}
	return appendFields(all, object.Type())
}

func appendFields(all []types.Object, t types.Type) []types.Object {
	switch t := t.Underlying().(type) {
	case *types.Pointer:
		return appendFields(all, t.Elem())
	case *types.Struct:
		for field := range t.Fields() {
			if slices.Contains(all, types.Object(field)) { // a type can embed itself
				continue
			}
			all = append(all, field)
			if field.Embedded() {
				all = appendFields(all, field.Type())
			}
		}
	}
	return all
}

package compat

import (
	"encoding"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"skerry.internal/coordinator"
	"skerry.internal/internal/testkit/docstest"
	"skerry.internal/runnerd"
)

//skerry:test quick
func TestReferenceConfiguration(t *testing.T) {
	t.Parallel()
	runner := runnerd.DefaultConfig()
	runner.Name = "$(hostname)"
	table := func(defaults any) string {
		return docstest.Table([]string{"Key", "Type", "Default", "Description"}, keyRows(t, "", reflect.ValueOf(defaults)))
	}
	docstest.Check(t, "configuration.md", readFile(t, "testdata/reference/configuration.md")+
		"\n## coordinator\n\n"+table(coordinator.DefaultConfig())+"\n## runnerd\n\n"+table(runner))
}

func isSection(t reflect.Type) bool {
	return t.Kind() == reflect.Struct && !t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

// keyRows describes every key of a configuration struct by its field's comment.
func keyRows(t *testing.T, prefix string, section reflect.Value) (rows [][]string) {
	comments := fieldComments(t, section.Type())
	for field, value := range section.Fields() {
		key := prefix + strings.TrimSuffix(field.Tag.Get("yaml"), ",omitempty")
		if isSection(field.Type) {
			rows = append(rows, keyRows(t, key+".", value)...)
			continue
		}
		if comments[field.Name] == "" {
			t.Errorf("%s: %s.%s needs a comment", key, section.Type(), field.Name)
		}
		rows = append(rows, []string{"`" + key + "`", typeName(field.Type), defaultText(value), comments[field.Name]})
		element := map[reflect.Kind]string{reflect.Map: ".NAME.", reflect.Slice: "[]."}[value.Kind()]
		if element != "" && isSection(field.Type.Elem()) {
			rows = append(rows, keyRows(t, key+element, reflect.Zero(field.Type.Elem()))...)
		}
	}
	return rows
}

func typeName(t reflect.Type) string {
	switch {
	case t.Kind() == reflect.Slice:
		return "list of " + typeName(t.Elem()) + "s"
	case t.Kind() == reflect.Map:
		return "map of " + typeName(t.Elem()) + "s"
	case t.Kind() == reflect.Interface:
		return "JSON value"
	case isSection(t):
		return "object"
	case strings.Contains(t.Name(), "int"):
		return "integer"
	}
	return strings.NewReplacer("Duration", "duration", "Bytes", "size", "Prefix", "CIDR", "float64", "number", "bool", "boolean").Replace(t.Name())
}

func defaultText(v reflect.Value) string {
	text := strings.NewReplacer("h0m0s", "h", "m0s", "m", " ", ", ").Replace(fmt.Sprint(v))
	if text == "" || text == "[]" || text == "map[]" {
		return "empty"
	}
	return "`" + text + "`"
}

func fieldComments(t *testing.T, of reflect.Type) map[string]string {
	comments := map[string]string{}
	for _, spec := range declarations(t, strings.TrimPrefix(of.PkgPath(), "skerry.internal/"), token.TYPE) {
		if spec := spec.(*ast.TypeSpec); spec.Name.Name == of.Name() {
			for _, field := range spec.Type.(*ast.StructType).Fields.List {
				comments[field.Names[0].Name] = field.Doc.Text()
			}
		}
	}
	return comments
}

// declarations returns the top-level types or constants of a package's source.
func declarations(t *testing.T, dir string, kind token.Token) (found []ast.Spec) {
	paths, err := filepath.Glob(filepath.Join(repository, dir, "*.go"))
	check(t, err)
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.ParseComments|parser.SkipObjectResolution)
		check(t, err)
		for _, decl := range file.Decls {
			if decl, ok := decl.(*ast.GenDecl); ok && decl.Tok == kind {
				found = append(found, decl.Specs...)
			}
		}
	}
	return found
}

package compat

import (
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/docstest"
)

var reasonComment = regexp.MustCompile(`(?s)^\w+ \(([a-z_, ]+)\): (.+)\sRemedy:\s(.+)`)

//skerry:test quick
func TestReferenceErrors(t *testing.T) {
	var rows [][]string
	for _, spec := range declarations(t, "proto/problem", token.CONST) {
		reason := spec.(*ast.ValueSpec)
		if !reason.Names[0].IsExported() {
			continue
		}
		row := reasonComment.FindStringSubmatch(reason.Doc.Text())
		if row == nil {
			t.Fatalf(`problem.%s needs the comment "%[1]s (code): Meaning. Remedy: Action."`, reason.Names[0])
		}
		row[0] = strings.ReplaceAll(reason.Values[0].(*ast.BasicLit).Value, `"`, "`")
		rows = append(rows, row)
	}
	slices.SortFunc(rows, slices.Compare)
	docstest.Check(t, "errors.md", readFile(t, "testdata/reference/errors.md")+"\n"+docstest.Table([]string{"Reason", "Usual code", "Meaning", "Remedy"}, rows))
}

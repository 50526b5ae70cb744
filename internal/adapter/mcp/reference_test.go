package mcp

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/jsonschema-go/jsonschema"

	"skerry.internal/internal/testkit/docstest"
)

func TestReferenceTools(t *testing.T) {
	var index [][]string
	var sections strings.Builder
	seen := map[string]bool{}
	for _, d := range slices.Concat(tools, localFiles{}.tools()) {
		if seen[d.name] || slices.Contains([]string{d.name, d.title, d.toolset, d.permission, string(d.effect)}, "") {
			t.Errorf("tool %q is incomplete or defined twice", d.name)
		}
		seen[d.name] = true
		index = append(index, []string{fmt.Sprintf("[`%s`](#%[1]s)", d.name), d.title, d.toolset, "`" + d.permission + "`", string(d.effect)})
		fmt.Fprintf(&sections, "\n## %s\n\n%s\n", d.name, d.description)
		table := paramRows("", d.handler.params(), d.handler.schema())
		if len(table) > 0 {
			sections.WriteString("\n" + docstest.Table([]string{"Parameter", "Type", "Constraints", "Description"}, table))
		}
	}
	docstest.Check(t, "mcp-tools.md", "# MCP tool reference\n\nA tool is listed only for tokens with its permission. `upload_files` and `download_files` need [`skerry mcp --local-dir`](../guides/mcp.md#copy-local-files). The [MCP guide](../guides/mcp.md) covers connections, results and errors.\n\n"+
		docstest.Table([]string{"Tool", "Purpose", "Toolset", "Permission", "Annotations"}, index)+sections.String())
}

func constraints(p param, s *jsonschema.Schema) string {
	var out []string
	if p.required {
		out = append(out, "required")
	}
	switch {
	case s.Maximum != nil:
		out = append(out, fmt.Sprintf("%d to %.0f", p.limit("min"), *s.Maximum))
	case s.Minimum != nil:
		out = append(out, fmt.Sprintf("at least %d", p.limit("min")))
	case s.MaxItems != nil:
		out = append(out, fmt.Sprintf("at most %d items", *s.MaxItems))
	case s.MaxLength != nil:
		out = append(out, fmt.Sprintf("at most %d characters", *s.MaxLength))
	case s.Enum != nil:
		out = append(out, "`"+strings.Join(p.enum(), "`, `")+"`")
	case p.limit("bytes") > 0:
		out = append(out, fmt.Sprintf("at most %d bytes", p.limit("bytes")))
	}
	return strings.Join(out, "; ")
}

func paramRows(prefix string, params []param, of *jsonschema.Schema) (table [][]string) {
	for _, p := range params {
		name, s := prefix+p.name, of.Properties[p.name]
		if p.configOnly() {
			table = append(table, []string{"`" + name + "`", "", "[policy](../operate/tool-policy.md) only", p.Tag.Get("jsonschema")})
			continue
		}
		table = append(table, []string{"`" + name + "`", s.Type, constraints(p, s), strings.ReplaceAll(s.Description, "*", `\*`)})
		if p.kind() == reflect.Struct {
			table = append(table, paramRows(name+".", paramsOf(p.valueType()), s)...)
		} else if s.Items != nil && s.Items.Type == "object" {
			table = append(table, paramRows(name+"[].", paramsOf(p.Type.Elem()), s.Items)...)
		}
	}
	return table
}

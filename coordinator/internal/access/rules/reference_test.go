package rules

import (
	"fmt"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"

	"skerry.internal/internal/testkit/docstest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const introduction = "# RPC reference\n\n" +
	"Call an RPC with `POST /PACKAGE.SERVICE/METHOD` on any coordinator, using Connect, gRPC or plain JSON.\n" +
	"Followers pass calls to the leader. The linked proto files describe the request and response fields.\n" +
	"[Role](#role), [effect](#effect) and [route](#route) are defined at the end. Permissions apply to agent tokens only.\n"

// declaration matches a commented service, RPC, enum or enum value. Compiled
// descriptors have no comments.
var declaration = regexp.MustCompile(`(?m)((?:^ *//.*\n)+) *(?:(?:service|rpc|enum) (\w+)|([A-Z_]+) =)`)

func comments(t *testing.T, file string) map[string]string {
	source, err := os.ReadFile("../../../../proto/" + file)
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]string{}
	for _, m := range declaration.FindAllStringSubmatch(string(source), -1) {
		name := m[2] + m[3]
		text := strings.TrimPrefix(strings.Join(strings.Fields(strings.ReplaceAll(m[1], "// ", "")), " "), name+" ")
		out[name] = strings.ToUpper(text[:1]) + text[1:]
	}
	return out
}

// label turns ROUTE_OWN_EXECUTION into "own execution".
func label(value any) string {
	return strings.ToLower(strings.Join(strings.Split(fmt.Sprint(value), "_")[1:], " "))
}

func serviceSection(t *testing.T, service protoreflect.ServiceDescriptor) string {
	file := service.ParentFile().Path()
	about := comments(t, file)
	var rows [][]string
	for i := range service.Methods().Len() {
		name := string(service.Methods().Get(i).Name())
		r := For(fmt.Sprintf("/%s/%s", service.FullName(), name))
		if about[name] == "" {
			t.Errorf("%s: %s needs a comment", file, name)
		}
		route := label(r.GetRoute())
		if r.GetField() != "" {
			route += " (`" + r.GetField() + "`)"
		}
		rows = append(rows, []string{"`" + name + "`", label(r.GetRole()), r.GetPermission(), label(r.GetEffect()), route, about[name]})
	}
	return fmt.Sprintf("\n## %s\n\n%s Source: [%s](../../proto/%s).\n\n%s", service.FullName(), about[string(service.Name())], path.Base(file), file,
		docstest.Table([]string{"RPC", "Role", "Permission", "Effect", "Route", "Description"}, rows))
}

func TestReferenceRPC(t *testing.T) {
	services := map[protoreflect.Name]protoreflect.ServiceDescriptor{}
	for _, r := range All() {
		if r.Method != nil {
			services[r.Method.Parent().Name()] = r.Method.Parent().(protoreflect.ServiceDescriptor)
		}
	}
	page := introduction
	for _, name := range slices.Sorted(maps.Keys(services)) {
		page += serviceSection(t, services[name])
	}
	file := skerryv1.File_skerry_v1_rule_proto
	about := comments(t, file.Path())
	for i := range file.Enums().Len() {
		enum := file.Enums().Get(i)
		var rows [][]string
		for j := 1; j < enum.Values().Len(); j++ {
			name := string(enum.Values().Get(j).Name())
			rows = append(rows, []string{label(name), about[name]})
		}
		page += fmt.Sprintf("\n## %s\n\n%s\n\n%s", enum.Name(), about[string(enum.Name())], docstest.Table([]string{"Value", "Meaning"}, rows))
	}
	docstest.Check(t, "rpc.md", page)
}

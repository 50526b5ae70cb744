package options

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"

	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestUnsupported(t *testing.T) {
	for _, c := range []struct {
		request proto.Message
		field   string
		since   uint32
	}{
		{&skerryv1.RunOptions{Cwd: "a", Concurrent: new(false), CheckpointEvery: "0", ShellMode: "strict"}, "", 0},
		{&skerryv1.RunOptions{PersistentHome: new(true)}, "persistent_home", 1},
		{&skerryv1.RunOptions{ShellMode: "plain"}, "shell_mode", 2},
		{&skerryv1.RunOptions{NetworkFilter: &skerryv1.NetworkFilter{}}, "network_filter", 3},
		{&skerryv1.SubmitJobRequest{Volumes: []string{"v"}}, "volumes", 1},
		{&skerryv1.UploadHeader{Concurrent: new(true)}, "concurrent", 1},
		{&skerryv1.GrepFilesRequest{SkipIgnored: new(true)}, "skip_ignored", 2},
		{&skerryv1.CreateEnvironmentRequest{Packages: []string{"p"}}, "packages", 1},
		{&skerryv1.InstallPackagesRequest{Packages: []string{"p"}}, "", 0},
	} {
		for level := range Level() + 1 {
			got, want := "", ""
			if field := Unsupported(c.request, level); field != nil {
				got = field.TextName()
			}
			if level < c.since {
				want = c.field
			}
			if got != want {
				t.Errorf("%T %v at level %d: got %q, want %q", c.request, c.request, level, got, want)
			}
		}
	}
	if Level() < skerryv1.APILevel {
		t.Errorf("the level fell to %d", Level())
	}
}

var update = flag.Bool("update", false, "record the current fields as released")

// levels are the API levels of fields, by message. A field without a declaration has -1.
type levels map[string]map[string]int

func (l levels) add(m protoreflect.MessageDescriptor) {
	if l[string(m.Name())] != nil || m.ParentFile().Package() != "skerry.v1" || m.IsMapEntry() {
		return
	}
	fields := map[string]int{}
	l[string(m.Name())] = fields
	for i := range m.Fields().Len() {
		field := m.Fields().Get(i)
		if fields[field.TextName()] = -1; field.Message() != nil {
			l.add(field.Message())
		}
	}
	for _, o := range Of(m) {
		fields[o.Field.TextName()] = int(o.Since)
	}
}

// problems lists the fields that a released runner would get without knowing them, or the reverse.
func (l levels) problems(released levels) (found []string) {
	for message, old := range released {
		for field, level := range l[message] {
			was, known := old[field]
			switch {
			case known && max(was, 0) != max(level, 0):
				found = append(found, fmt.Sprintf("%s.%s is released: declare it with (opt).since = %d", message, field, max(was, 0)))
			case !known && level != 0 && level <= skerryv1.APILevel:
				found = append(found, fmt.Sprintf("%s.%s is new: declare it with (opt).since = %d, or with 0 if only coordinators read it", message, field, skerryv1.APILevel+1))
			}
		}
	}
	return found
}

// A released runner ignores a field that it does not know, so the coordinator must know of it.
func TestNewRequestFieldsAreDeclared(t *testing.T) {
	const file = "testdata/released.yaml"
	current, released := levels{}, levels{}
	for _, m := range forwardedRequests() {
		current.add(m)
	}
	if *update {
		var text string
		for _, message := range slices.Sorted(maps.Keys(current)) {
			fields, _ := json.Marshal(current[message])
			text += fmt.Sprintf("%s: %s\n", message, fields)
		}
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(file)
	if err := cmp.Or(err, yaml.Unmarshal(text, &released)); err != nil {
		t.Fatal(err)
	}
	for _, problem := range current.problems(released) {
		t.Error(problem)
	}

	before := len(current.problems(released))
	delete(released["RunOptions"], "cwd")   // as if it were new, and not declared
	delete(released["RunOptions"], "image") // as if it were new, with an old level
	current["SubmitJobRequest"]["priority"] = skerryv1.APILevel + 1
	if got := current.problems(released); len(got) != before+3 {
		t.Errorf("three planted mistakes give %q", got)
	}
}

func forwardedRequests() (requests []protoreflect.MessageDescriptor) {
	protoregistry.GlobalFiles.RangeFilesByPackage("skerry.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			methods := file.Services().Get(i).Methods()
			for j := range methods.Len() {
				if proto.GetExtension(methods.Get(j).Options(), skerryv1.E_Rule).(*skerryv1.Rule).GetRoute() >= skerryv1.Route_ROUTE_CUSTOM {
					requests = append(requests, methods.Get(j).Input())
				}
			}
		}
		return true
	})
	return requests
}

package options

import (
	"os"
	"slices"
	"strings"
	"testing"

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

// A released runner ignores a field that it does not know, so the coordinator must know of it.
func TestNewRequestFieldsAreDeclared(t *testing.T) {
	list, err := os.ReadFile("../../e2e/compat/testdata/python.txt")
	if err != nil {
		t.Fatal(err)
	}
	released := strings.Fields(string(list))
	var check func(protoreflect.MessageDescriptor)
	check = func(m protoreflect.MessageDescriptor) {
		if !slices.Contains(released, string(m.Name())) || m.ParentFile().Package() != "skerry.v1" {
			return
		}
		declared := Of(m)
		for i := range m.Fields().Len() {
			field := m.Fields().Get(i)
			name := string(m.Name()) + "." + field.TextName()
			at := slices.IndexFunc(declared, func(o Option) bool { return o.Field == field })
			switch {
			case slices.Contains(released, name), slices.Contains(released, name+"_"):
				if at >= 0 && declared[at].Since > skerryv1.APILevel {
					t.Errorf("%s is released, but has the name of a new run option: give it its own (opt).since", name)
				}
			case at < 0 || declared[at].Since != 0 && declared[at].Since <= skerryv1.APILevel:
				t.Errorf("%s is new: declare it with (opt).since = %d, or with 0 if only coordinators read it", name, skerryv1.APILevel+1)
			}
			if inner := field.Message(); inner != nil && inner != m {
				check(inner)
			}
		}
	}
	requests := forwardedRequests()
	if len(requests) < 30 {
		t.Fatalf("found only %d requests", len(requests))
	}
	for _, m := range requests {
		check(m)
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

// Command gen is a plugin of protoc and buf: it writes the messages of the API
// as Python classes, and its calls as methods, with the comments that they
// have in the sources. `make gen` runs it.
package main

import (
	"errors"
	"slices"
	"strings"

	"google.golang.org/protobuf/compiler/protogen"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/pluginpb"
)

// forAgents reports whether a service has an RPC with ROLE_AGENT. It reads the
// option by reflection, so that the generator builds without generated code.
func forAgents(s *descriptorpb.ServiceDescriptorProto) (found bool) {
	for _, m := range s.Method {
		for option, rule := range m.GetOptions().ProtoReflect().Range {
			if option.FullName() == "skerry.v1.rule" {
				role := option.Message().Fields().ByName("role")
				found = found || rule.Message().Get(role).Enum() == role.Enum().Values().ByName("ROLE_AGENT").Number()
			}
		}
	}
	return found
}

// attribute returns the client's name for a service: "files" for FileService.
func attribute(s *protogen.Service) string {
	name := strings.ToLower(strings.TrimSuffix(s.GoName, "Service"))
	switch name {
	case "instancefile":
		return "instance_files"
	case "instancesearch":
		return "instance_search"
	}
	if name == "npu" || strings.HasSuffix(name, "x") || strings.HasSuffix(name, "s") || strings.HasSuffix(name, "h") {
		return name
	}
	return name + "s"
}

func main() {
	protogen.Options{}.Run(func(p *protogen.Plugin) error {
		p.SupportedFeatures = uint64(pluginpb.CodeGeneratorResponse_FEATURE_PROTO3_OPTIONAL)
		var calls []*protogen.Service
		for _, f := range p.Files {
			for _, s := range f.Services {
				if forAgents(f.Proto.Service[s.Desc.Index()]) && f.GoPackageName == "skerryv1" {
					calls = append(calls, s)
				}
			}
		}
		if len(calls) == 0 {
			return errors.New("no service has an RPC for agents")
		}
		slices.SortFunc(calls, func(a, b *protogen.Service) int { return strings.Compare(a.GoName, b.GoName) })
		m := &messages{out: p.NewGeneratedFile("messages.py", ""), seen: map[string]bool{}}
		m.begin()
		c := &callWriter{out: p.NewGeneratedFile("_async/calls.py", ""), messages: m}
		c.begin()
		for _, s := range calls {
			c.service(s)
		}
		c.end(calls)
		return nil
	})
}

// Package envdproto translates between protobuf's binary encoding of the messages of envd, E2B's
// daemon in a sandbox, and the structs with which the listener serves their JSON.
//
// The field numbers are those of E2B's process.proto and filesystem.proto. The names of messages
// are not on the wire, so messages of the same shape share a definition.
package envdproto

import (
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

// procedures has the request and the response of each procedure.
var procedures = map[string][2]protoreflect.Name{
	"/process.Process/Start":                  {"Start", "Stream"},
	"/process.Process/Connect":                {"Selection", "Stream"},
	"/process.Process/List":                   {"Empty", "Processes"},
	"/process.Process/Update":                 {"Update", "Empty"},
	"/process.Process/SendSignal":             {"SendSignal", "Empty"},
	"/process.Process/SendInput":              {"SendInput", "Empty"},
	"/process.Process/CloseStdin":             {"Selection", "Empty"},
	"/process.Process/StreamInput":            {"StreamInput", "Empty"},
	"/filesystem.Filesystem/Stat":             {"Path", "OneEntry"},
	"/filesystem.Filesystem/ListDir":          {"ListDir", "Entries"},
	"/filesystem.Filesystem/MakeDir":          {"Path", "OneEntry"},
	"/filesystem.Filesystem/Move":             {"Move", "OneEntry"},
	"/filesystem.Filesystem/Remove":           {"Path", "Empty"},
	"/filesystem.Filesystem/CreateWatcher":    {"Watch", "Watcher"},
	"/filesystem.Filesystem/GetWatcherEvents": {"Watcher", "FileEvents"},
	"/filesystem.Filesystem/RemoveWatcher":    {"Watcher", "Empty"},
	"/filesystem.Filesystem/WatchDir":         {"Watch", "WatchEvent"},
}

// field has a name as in JSON. Its kind is a scalar type, an enum or a message, with the prefix []
// if it is repeated. The kind "map" is a map of strings.
type field struct {
	number     int32
	name, kind string
}

type message struct {
	fields []field
	// oneof names the fields that exclude each other. They also have presence, so a false value is not lost.
	oneof string
}

var messages = map[string]message{
	"Empty": {},

	"Config":      {fields: []field{{1, "cmd", "string"}, {2, "args", "[]string"}, {3, "envs", "map"}, {4, "cwd", "string"}}},
	"Size":        {fields: []field{{1, "cols", "uint32"}, {2, "rows", "uint32"}}},
	"Terminal":    {fields: []field{{1, "size", "Size"}}},
	"Start":       {fields: []field{{1, "process", "Config"}, {2, "pty", "Terminal"}, {3, "tag", "string"}, {4, "stdin", "bool"}}, oneof: "stdin"},
	"Selector":    {fields: []field{{1, "pid", "uint32"}, {2, "tag", "string"}}, oneof: "pid tag"},
	"Selection":   {fields: []field{{1, "process", "Selector"}}},
	"Update":      {fields: []field{{1, "process", "Selector"}, {2, "pty", "Terminal"}}},
	"SendSignal":  {fields: []field{{1, "process", "Selector"}, {2, "signal", "Signal"}}},
	"Input":       {fields: []field{{1, "stdin", "bytes"}, {2, "pty", "bytes"}}, oneof: "stdin pty"},
	"SendInput":   {fields: []field{{1, "process", "Selector"}, {2, "input", "Input"}}},
	"InputData":   {fields: []field{{2, "input", "Input"}}},
	"StreamInput": {fields: []field{{1, "start", "Selection"}, {2, "data", "InputData"}, {3, "keepalive", "Empty"}}, oneof: "start data keepalive"},
	"Process":     {fields: []field{{1, "config", "Config"}, {2, "pid", "uint32"}, {3, "tag", "string"}}},
	"Processes":   {fields: []field{{1, "processes", "[]Process"}}},
	"Started":     {fields: []field{{1, "pid", "uint32"}}},
	"Output":      {fields: []field{{1, "stdout", "bytes"}, {2, "stderr", "bytes"}, {3, "pty", "bytes"}}, oneof: "stdout stderr pty"},
	"Ended":       {fields: []field{{1, "exitCode", "sint32"}, {2, "exited", "bool"}, {3, "status", "string"}, {4, "error", "string"}}},
	"Event":       {fields: []field{{1, "start", "Started"}, {2, "data", "Output"}, {3, "end", "Ended"}, {4, "keepalive", "Empty"}}, oneof: "start data end keepalive"},
	"Stream":      {fields: []field{{1, "event", "Event"}}},

	"Path":    {fields: []field{{1, "path", "string"}}},
	"ListDir": {fields: []field{{1, "path", "string"}, {2, "depth", "uint32"}}},
	"Move":    {fields: []field{{1, "source", "string"}, {2, "destination", "string"}}},
	"Time":    {fields: []field{{1, "seconds", "int64"}, {2, "nanos", "int32"}}},
	"Entry": {fields: []field{{1, "name", "string"}, {2, "type", "FileType"}, {3, "path", "string"}, {4, "size", "int64"}, {5, "mode", "uint32"},
		{6, "permissions", "string"}, {7, "owner", "string"}, {8, "group", "string"}, {9, "modifiedTime", "Time"}, {10, "symlinkTarget", "string"},
		{11, "metadata", "map"}, {12, "isSymlink", "bool"}}},
	"OneEntry":   {fields: []field{{1, "entry", "Entry"}}},
	"Entries":    {fields: []field{{1, "entries", "[]Entry"}}},
	"Watch":      {fields: []field{{1, "path", "string"}, {2, "recursive", "bool"}, {3, "includeEntry", "bool"}, {4, "allowNetworkMounts", "bool"}}},
	"Watcher":    {fields: []field{{1, "watcherId", "string"}}},
	"FileEvent":  {fields: []field{{1, "name", "string"}, {2, "type", "EventType"}, {3, "entry", "Entry"}}},
	"FileEvents": {fields: []field{{1, "events", "[]FileEvent"}}},
	"WatchEvent": {fields: []field{{1, "start", "Empty"}, {2, "filesystem", "FileEvent"}, {3, "keepalive", "Empty"}}, oneof: "start filesystem keepalive"},
}

type enumValue struct {
	number int32
	name   string
}

var enums = map[string][]enumValue{
	"Signal":   {{0, "SIGNAL_UNSPECIFIED"}, {9, "SIGNAL_SIGKILL"}, {15, "SIGNAL_SIGTERM"}},
	"FileType": {{0, "FILE_TYPE_UNSPECIFIED"}, {1, "FILE_TYPE_FILE"}, {2, "FILE_TYPE_DIRECTORY"}, {3, "FILE_TYPE_SYMLINK"}},
	"EventType": {{0, "EVENT_TYPE_UNSPECIFIED"}, {1, "EVENT_TYPE_CREATE"}, {2, "EVENT_TYPE_WRITE"}, {3, "EVENT_TYPE_REMOVE"},
		{4, "EVENT_TYPE_RENAME"}, {5, "EVENT_TYPE_CHMOD"}},
}

// schema is built at the first use, because every start of the CLI would pay for it.
var schema = sync.OnceValue(func() protoreflect.MessageDescriptors {
	file := &descriptorpb.FileDescriptorProto{Name: new("envd.proto"), Package: new("envd"), Syntax: new("proto3")}
	for name, values := range enums {
		enum := &descriptorpb.EnumDescriptorProto{Name: &name}
		for _, v := range values {
			enum.Value = append(enum.Value, &descriptorpb.EnumValueDescriptorProto{Name: &v.name, Number: &v.number})
		}
		file.EnumType = append(file.EnumType, enum)
	}
	for name, m := range messages {
		file.MessageType = append(file.MessageType, m.describe(name))
	}
	built, err := protodesc.NewFile(file, nil)
	if err != nil {
		panic(err) // the tables are constant
	}
	return built.Messages()
})

func (m message) describe(name string) *descriptorpb.DescriptorProto {
	d := &descriptorpb.DescriptorProto{Name: &name}
	if m.oneof != "" {
		d.OneofDecl = []*descriptorpb.OneofDescriptorProto{{Name: new("choice")}}
	}
	for _, f := range m.fields {
		if f.kind == "map" {
			entry := message{fields: []field{{1, "key", "string"}, {2, "value", "string"}}}.describe(strings.ToUpper(f.name[:1]) + f.name[1:] + "Entry")
			entry.Options = &descriptorpb.MessageOptions{MapEntry: new(true)}
			d.NestedType = append(d.NestedType, entry)
			f.kind = "[]" + entry.GetName()
		}
		described := f.describe()
		if slices.Contains(strings.Fields(m.oneof), f.name) {
			described.OneofIndex = new(int32(0))
		}
		d.Field = append(d.Field, described)
	}
	return d
}

func (f field) describe() *descriptorpb.FieldDescriptorProto {
	d := &descriptorpb.FieldDescriptorProto{Name: &f.name, Number: &f.number, Label: descriptorpb.FieldDescriptorProto_LABEL_OPTIONAL.Enum()}
	kind, repeated := strings.CutPrefix(f.kind, "[]")
	if repeated {
		d.Label = descriptorpb.FieldDescriptorProto_LABEL_REPEATED.Enum()
	}
	if scalar, ok := descriptorpb.FieldDescriptorProto_Type_value["TYPE_"+strings.ToUpper(kind)]; ok {
		d.Type = descriptorpb.FieldDescriptorProto_Type(scalar).Enum()
	} else {
		d.TypeName = &kind
	}
	return d
}

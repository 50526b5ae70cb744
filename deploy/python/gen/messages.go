package main

import (
	"cmp"
	"strings"

	"google.golang.org/protobuf/compiler/protogen"
	"google.golang.org/protobuf/reflect/protoreflect"
)

const header = "# Written by `make gen` from proto/skerry/v1; do not change it by hand.\n"

// messages writes each message that a call needs once, after those that it has
// fields of.
type messages struct {
	out  *protogen.GeneratedFile
	seen map[string]bool
}

func (m *messages) begin() {
	m.out.P(header + `"""Messages of the API.

Fields that are not set have the value that stands here; a message that is not
set is an empty one, which is false. None stands where unset means something
else than zero.
"""

from __future__ import annotations

import datetime
from collections.abc import Mapping, Sequence
from types import MappingProxyType

from .message import Message, unset`)
}

func (m *messages) need(msg *protogen.Message) {
	name := msg.GoIdent.GoName
	if m.seen[name] || msg.Desc.IsMapEntry() || isTime(msg) {
		return
	}
	m.seen[name] = true
	for _, f := range msg.Fields {
		if f.Message != nil {
			m.need(f.Message)
		}
	}
	m.out.P("\n\nclass ", name, "(Message):")
	m.out.P(`    """`, text(cmp.Or(string(msg.Comments.Leading), name+"."), "    "), `"""`)
	for _, f := range msg.Fields {
		m.out.P("\n    ", pyName(f), ": ", pyType(f), " = ", pyDefault(f))
		if doc := text(string(f.Comments.Leading), "    "); doc != "" {
			m.out.P(`    """`, doc, `"""`)
		}
	}
}

// text is a comment as a docstring has it.
func text(comment, indent string) string {
	comment = strings.ReplaceAll(strings.TrimSpace(comment), `\`, `\\`)
	lines := strings.Split(comment, "\n")
	for i := range lines {
		lines[i] = strings.TrimSpace(lines[i])
	}
	doc := strings.ReplaceAll(strings.Join(lines, "\n"+indent), "\n"+indent+"\n", "\n\n")
	if strings.HasSuffix(doc, `"`) {
		doc += " "
	}
	return doc
}

// keywords of Python among the names of fields get an underscore, which the JSON
// name does not have.
var keywords = map[string]bool{"from": true}

func pyName(f *protogen.Field) string {
	name := string(f.Desc.Name())
	if keywords[name] {
		name += "_"
	}
	return name
}

func isTime(msg *protogen.Message) bool {
	return msg.Desc.FullName() == "google.protobuf.Timestamp"
}

func scalar(d protoreflect.FieldDescriptor) (name, zero string) {
	switch d.Kind() {
	case protoreflect.StringKind:
		return "str", `""`
	case protoreflect.BytesKind:
		return "bytes", `b""`
	case protoreflect.BoolKind:
		return "bool", "False"
	case protoreflect.DoubleKind, protoreflect.FloatKind:
		return "float", "0.0"
	}
	return "int", "0"
}

func element(f *protogen.Field) string {
	switch {
	case f.Message != nil && isTime(f.Message):
		return "datetime.datetime"
	case f.Message != nil:
		return f.Message.GoIdent.GoName
	}
	name, _ := scalar(f.Desc)
	return name
}

func pyType(f *protogen.Field) string {
	switch {
	case f.Desc.IsMap():
		value, _ := scalar(f.Desc.MapValue())
		return "Mapping[str, " + value + "]"
	case f.Desc.IsList():
		return "Sequence[" + element(f) + "]"
	case mayBeNone(f):
		return element(f) + " | None"
	}
	return element(f)
}

// mayBeNone is true for times and for scalars whose zero is not the same as unset. A field of
// its own message's type cannot default to an empty one, because the class does not exist yet.
func mayBeNone(f *protogen.Field) bool {
	return f.Desc.HasPresence() && (f.Message == nil || isTime(f.Message) || f.Message == f.Parent)
}

func pyDefault(f *protogen.Field) string {
	switch {
	case f.Desc.IsMap():
		return "MappingProxyType({})"
	case f.Desc.IsList():
		return "()"
	case mayBeNone(f):
		return "None"
	case f.Message != nil:
		return "unset(" + f.Message.GoIdent.GoName + ")"
	}
	_, zero := scalar(f.Desc)
	return zero
}

package main

import (
	"cmp"
	"slices"
	"strings"
	"unicode"

	"google.golang.org/protobuf/compiler/protogen"
)

// callWriter writes a class for each service and a method for each call.
type callWriter struct {
	out      *protogen.GeneratedFile
	messages *messages
}

func (c *callWriter) begin() {
	c.out.P(header + `"""Calls of the API, by service."""

from __future__ import annotations

import datetime
from collections.abc import AsyncIterator, Mapping, Sequence

from .. import messages as m
from .link import AsyncLink`)
}

func (c *callWriter) service(s *protogen.Service) {
	c.out.P("\n\nclass ", s.GoName, ":")
	c.out.P(`    """`, text(string(s.Comments.Leading), "    "), "\"\"\"\n")
	c.out.P("    def __init__(self, link: AsyncLink) -> None:\n        self._link = link")
	for _, method := range s.Methods {
		if !method.Desc.IsStreamingClient() {
			c.method(method)
			continue
		}
		if !method.Desc.IsStreamingServer() { // written by hand
			c.messages.need(method.Output)
		}
	}
}

func (c *callWriter) method(method *protogen.Method) {
	c.messages.need(method.Output)
	var params, values, docs []string
	for _, f := range method.Input.Fields {
		if f.Message != nil {
			c.messages.need(f.Message)
		}
		params = append(params, "        "+pyName(f)+": "+paramType(f)+" = "+paramDefault(f)+",\n")
		values = append(values, "                \""+f.Desc.JSONName()+"\": "+paramValue(f)+",\n")
		if doc := text(string(f.Comments.Leading), "            "); doc != "" {
			docs = append(docs, "        "+pyName(f)+": "+doc+"\n")
		}
	}
	name, answer := snake(method.GoName), "m."+method.Output.GoIdent.GoName
	star := ""
	if len(params) > 0 {
		star = "        *,\n"
	}
	define, result := "async def ", answer
	if method.Desc.IsStreamingServer() {
		define, result = "def ", "AsyncIterator["+answer+"]"
	}
	c.out.P("\n    ", define, name, "(\n        self,\n", star, strings.Join(params, ""), "    ) -> ", result, ":")
	doc := cmp.Or(text(string(method.Comments.Leading), "        "), method.GoName+".")
	if len(docs) > 0 {
		doc += "\n\n" + strings.Join(docs, "") + "        "
	}
	c.out.P(`        """`, doc, `"""`)
	how, more := kind(method)
	fields := ""
	if len(values) > 0 {
		fields = "\n" + strings.Join(values, "") + "            "
	}
	c.out.P("        return ", how, "(\n            \"", method.Parent.Desc.FullName(), "/", method.GoName, "\",\n            {", fields,
		"},\n            ", answer, ",\n", more, "        )")
}

// kind says how a call is made: one that starts something has a key, so that it
// can be repeated.
func kind(method *protogen.Method) (how, more string) {
	if method.Desc.IsStreamingServer() {
		return "self._link.stream", ""
	}
	has := func(name string) bool {
		return slices.ContainsFunc(method.Input.Fields, func(f *protogen.Field) bool { return string(f.Desc.Name()) == name })
	}
	switch {
	case strings.HasPrefix(method.GoName, "List"): // its key is a filter
	case has("idempotency_key"):
		return "await self._link.start", ""
	case has("options") && strings.HasPrefix(method.GoName, "Run"):
		return "await self._link.start", "            within=\"options\",\n"
	}
	return "await self._link.call", ""
}

func paramType(f *protogen.Field) string {
	switch {
	case f.Message != nil && isTime(f.Message), f.Message == nil:
		return pyType(f)
	case f.Desc.IsMap():
		return pyType(f) + " | None"
	case f.Desc.IsList():
		return "Sequence[m." + element(f) + "]"
	}
	return "m." + element(f) + " | None"
}

func paramDefault(f *protogen.Field) string {
	if f.Message != nil && !f.Desc.IsList() {
		return "None"
	}
	return pyDefault(f)
}

// paramValue leaves out zeros that mean unset, so that older servers take what
// does not use a newer field.
func paramValue(f *protogen.Field) string {
	if f.Desc.HasPresence() {
		return pyName(f)
	}
	return pyName(f) + " or None"
}

func (c *callWriter) end(all []*protogen.Service) {
	c.out.P("\n\nclass AsyncCalls:\n    \"\"\"All services of an endpoint.\"\"\"\n\n    def __init__(self, link: AsyncLink) -> None:")
	for _, s := range all {
		c.out.P("        self.", attribute(s), " = ", s.GoName, "(link)")
	}
}

// snake is the name of a method: RunShell is run_shell.
func snake(name string) string {
	var b strings.Builder
	for i, r := range name {
		if unicode.IsUpper(r) && i > 0 {
			b.WriteByte('_')
		}
		b.WriteRune(unicode.ToLower(r))
	}
	return b.String()
}

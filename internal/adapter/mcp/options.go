package mcp

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/options"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The booleans below are pointers, so that an omitted one uses the agent's default.

type liveArgs struct {
	Live *bool `json:"live,omitempty" jsonschema:"Read the files as they are now, including what running commands have written."`
}

type concurrentArgs struct {
	Concurrent *bool `json:"concurrent,omitempty" jsonschema:"Do not wait for running commands, and do not block later calls."`
}

type shellArgs struct {
	ShellMode string `json:"shell_mode,omitempty" enum:"strict,plain" jsonschema:"strict (the initial default) runs bash with -euo pipefail; plain runs ordinary bash."`
}

// optionArgs has a parameter for each option of the message M that declares a description.
type optionArgs[M any] struct {
	Options *M `json:"-"`
}

const optionsField = "Options"

// optionParams returns the parameters that the Options field stands for.
func optionParams(f reflect.StructField) (params []param) {
	for _, o := range options.Of(reflect.Zero(f.Type).Interface().(proto.Message).ProtoReflect().Descriptor()) {
		if field := o.GoField(f.Type.Elem()); o.Description != "" {
			field.Index = slices.Concat(f.Index, field.Index)
			field.Tag = reflect.StructTag(fmt.Sprintf(`json:"%s,omitempty" jsonschema:%q`, o.Field.TextName(), o.Description))
			params = append(params, param{field, o.Field.TextName(), false})
		}
	}
	return params
}

// optionFields matches the JSON names of those parameters, if they differ.
func optionFields() (pattern string) {
	for _, o := range options.Of((*skerryv1.RunOptions)(nil).ProtoReflect().Descriptor()) {
		if o.Description != "" && o.Field.JSONName() != o.Field.TextName() {
			pattern += `|(options\.)?` + o.Field.JSONName()
		}
	}
	return pattern
}

const homeNote = "/tmp is wiped after each command, and so is HOME unless persistent_home is set."

// staleText warns that a committed read may be out of date.
func staleText(ctx context.Context, running []string) string {
	if len(running) == 0 {
		return ""
	}
	return explain(ctx, "committed files only; set live to see the changes of running executions: "+firstOf(running, len(running))) + "\n"
}

// firstOf names the first few of total items.
func firstOf(items []string, total int) string {
	const most = 8
	items = items[:min(len(items), most)]
	text := strings.TrimSuffix(rows(items, func(s string) string { return pathText(s) + ", " }), ", ")
	if total > len(items) {
		text += fmt.Sprintf(" and %d more", total-len(items))
	}
	return text
}

package audit

import (
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/internal/telemetry/mask"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Limits on the text of a record, in bytes.
const (
	maxText    = 256
	maxCommand = 4096
	// Before masking, text is cut far enough out that no credential is split within the limits above.
	maxRawText    = 2048
	maxRawCommand = 128 << 10
	maxDetails    = 24
)

// entry is a record whose untrusted text is not masked yet.
type entry struct {
	record  *skerryv1.AuditRecord
	request map[string]string
	command *skerryv1.Command
}

func (e entry) clone() entry {
	e.record = proto.CloneOf(e.record)
	return e
}

func (e entry) masked() *skerryv1.AuditRecord {
	r, details := e.record, make(map[string]string, len(e.request)+len(e.record.Details))
	for key, value := range e.request {
		details[key] = clean(value, maxText)
	}
	maps.Copy(details, r.Details)
	r.Details, r.Message, r.Tool = details, clean(r.Message, maxText), clean(r.Tool, maxText)
	if e.command != nil {
		r.Command = strings.ToValidUTF8(input.Clip(mask.Command(e.command), maxCommand), "")
	}
	return r
}

func clean(text string, most int) string {
	if text == "" {
		return ""
	}
	return strings.ToValidUTF8(input.Clip(mask.Text(text), most), "")
}

// naming reports whether a string field names an object. Other text, such as content,
// variables and secrets, is never recorded.
func naming(name protoreflect.Name) bool {
	switch name {
	case "id", "name", "names", "agent", "subject", "project", "role", "runner", "workspace", "branch", "path", "snapshot", "source", "target", "to",
		"network", "image", "period", "policy", "tool", "service", "kind", "paths", "permissions", "runners", "unset", "pool", "pilot",
		"instance", "user", "reference", "volumes":
		return true
	}
	return strings.HasSuffix(string(name), "_id") || strings.HasSuffix(string(name), "_path")
}

// describe adds a request's names, switches and limits to details.
func describe(details map[string]string, prefix string, m protoreflect.Message) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		key := prefix + f.JSONName()
		switch kind := f.Kind(); {
		case f.IsMap(), f.Name() == "first_use":
		case kind == protoreflect.StringKind && naming(f.Name()), f.FullName() == "skerry.v1.PoolProblem.reason", f.Name() == "host_ports":
			details[key] = textOf(f, v)
		case f.IsList():
		case kind == protoreflect.MessageKind && strings.Count(prefix, ".") < 2:
			describe(details, key+".", v.Message())
		case kind == protoreflect.BoolKind, kind == protoreflect.DoubleKind, f.Name() == "storage_bytes", f.Name() == "npu", f.Name() == "port",
			f.Parent().FullName() == "skerry.v1.PoolSpec":
			details[key] = v.String()
		}
		return len(details) < maxDetails
	})
}

// textOf copies the value, so that a queued entry does not keep a large request alive.
func textOf(f protoreflect.FieldDescriptor, v protoreflect.Value) string {
	if !f.IsList() {
		return strings.Clone(input.Clip(v.String(), maxRawText))
	}
	var text strings.Builder
	for i := 0; i < v.List().Len() && text.Len() < maxRawText; i++ {
		text.WriteString(input.Clip(v.List().Get(i).String(), maxRawText) + " ")
	}
	return strings.TrimSpace(text.String())
}

// outcome returns the id, runner and state of each object in a response, and what the call affected.
func outcome(m protoreflect.Message) map[string]string {
	details := map[string]string{}
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		if f.Kind() != protoreflect.MessageKind || f.IsList() || f.IsMap() {
			return true
		}
		for _, name := range []protoreflect.Name{"id", "runner", "state"} {
			if inner := f.Message().Fields().ByName(name); inner != nil && inner.Kind() == protoreflect.StringKind && v.Message().Has(inner) {
				details[f.JSONName()+"."+string(name)] = input.Clip(v.Message().Get(inner).String(), maxText)
			}
		}
		return true
	})
	for key, names := range affected(m.Interface()) {
		if slices.Sort(names); len(names) > 0 {
			details[key] = input.Clip(strings.Join(slices.Compact(names), " "), maxRawText)
		}
	}
	return details
}

// affected lists the objects of a response that its request does not name: what a
// deletion removes, new forks, a new pilot, and the daemons that a successful reload call did not reload.
func affected(res proto.Message) map[string][]string {
	lists := map[string][]string{}
	switch res := res.(type) {
	case interface{ GetDeletion() *skerryv1.Deletion }:
		lists["deletion.agents"] = slices.Clone(res.GetDeletion().GetAgents())
		for _, item := range res.GetDeletion().GetItems() {
			if res.GetDeletion().GetKind() == "agent" && item.GetWorkspace() != "" {
				lists["deletion.workspaces"] = append(lists["deletion.workspaces"], item.GetWorkspace())
			}
		}
	case *skerryv1.ForkInstanceResponse:
		for _, fork := range res.GetInstances() {
			lists["instances"] = append(lists["instances"], fork.GetId())
		}
	case *skerryv1.CreatePilotResponse:
		lists["pilot.name"] = []string{res.GetPilot().GetName()}
	case *skerryv1.ReloadDaemonsResponse:
		for _, d := range res.GetDaemons() {
			if d.GetProblem() != "" || d.GetLastReload().GetError() != "" {
				lists["notReloaded"] = append(lists["notReloaded"], d.GetKind()+"/"+d.GetName())
			}
		}
	}
	return lists
}

// commandOf returns the command that a request starts, or nil.
func commandOf(req proto.Message) (c *skerryv1.Command) {
	switch req := req.(type) {
	case *skerryv1.RunShellRequest:
		c = &skerryv1.Command{Shell: req.GetCommand(), ScriptPath: req.GetScriptPath(), Arguments: req.GetArguments()}
	case *skerryv1.RunCommandRequest:
		c = &skerryv1.Command{Argv: append([]string{req.GetProgram()}, req.GetArgs()...)}
	case *skerryv1.StartInstanceRequest: // a check's first word shows where it begins
		spec := req.GetSpec()
		c = &skerryv1.Command{Argv: slices.Concat(spec.GetMain().GetEntrypoint(), spec.GetMain().GetCmd(), spec.GetHealthCheck().GetTest())}
	}
	if proto.Size(c) > maxRawCommand {
		return &skerryv1.Command{Shell: "[too long]"}
	}
	return c
}

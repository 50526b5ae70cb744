// Package defaults stores an agent's default options and applies them to requests.
package defaults

import (
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Of returns a copy of an agent's defaults.
func Of(agent *raftlogv1.Agent) *skerryv1.AgentDefaults {
	d := &skerryv1.AgentDefaults{}
	_ = proto.Unmarshal(agent.GetDefaults(), d) // SetAgentDefaults encoded them
	return d
}

// Apply fills the unset fields of options from the agent's defaults of the same
// name and type, and returns their names.
func Apply(agent *raftlogv1.Agent, options proto.Message) (filled []string) {
	if len(agent.GetDefaults()) == 0 {
		return nil
	}
	d, m := Of(agent), options.ProtoReflect()
	d.Instance = "" // only the MCP adapter knows which commands are the agent's own, and which are workers
	if readsHistory(options) {
		d.Live = nil
	}
	d.ProtoReflect().Range(func(from protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		to := m.Descriptor().Fields().ByName(from.Name())
		if to != nil && to.Kind() == from.Kind() && to.IsList() == from.IsList() && !m.Has(to) {
			m.Set(to, value)
			filled = append(filled, to.TextName())
		}
		return true
	})
	return filled
}

func readsHistory(req proto.Message) bool {
	read, ok := req.(interface {
		GetSnapshot() string
		GetWorkspace() *skerryv1.WorkspaceSelector
	})
	return ok && (read.GetSnapshot() != "" || read.GetWorkspace().GetBranch() != "")
}

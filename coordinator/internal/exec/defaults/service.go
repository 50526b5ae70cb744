package defaults

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/internal/api/action"
	"skerry.internal/internal/api/resources"
	"skerry.internal/internal/format/units"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxBytes limits the encoded defaults of one agent.
const maxBytes = 2048

// Service implements skerry.v1.DefaultsService.
type Service struct {
	Store statestore.Store
	Quota *auth.Quota
	edits task.KeyLock // by agent
}

func (s *Service) agent(ctx context.Context, name string) (*raftlogv1.Agent, error) {
	id, view := auth.Caller(ctx), s.Store.Read()
	name = cmp.Or(name, id.Subject)
	agent := view.Agent(name)
	if agent == nil || !id.Oversees(view, name) {
		return nil, problem.Missing("agent", "no agent %.64q", name)
	}
	return agent, nil
}

// GetAgentDefaults implements DefaultsServiceHandler.
func (s *Service) GetAgentDefaults(ctx context.Context, req *connect.Request[skerryv1.GetAgentDefaultsRequest]) (*connect.Response[skerryv1.GetAgentDefaultsResponse], error) {
	agent, err := s.agent(ctx, req.Msg.GetAgent())
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.GetAgentDefaultsResponse{Agent: agent.GetName(), Defaults: Of(agent)}), nil
}

// SetAgentDefaults implements DefaultsServiceHandler.
func (s *Service) SetAgentDefaults(ctx context.Context, req *connect.Request[skerryv1.SetAgentDefaultsRequest]) (*connect.Response[skerryv1.SetAgentDefaultsResponse], error) {
	agent, err := s.agent(ctx, req.Msg.GetAgent())
	if err != nil {
		return nil, err
	}
	op := &raftlogv1.SetAgentDefaults{Agent: agent.GetName()}
	unlock, err := s.edits.Lock(ctx, op.Agent)
	if err != nil {
		return nil, err
	}
	defer unlock()
	d := Of(s.Store.Read().Agent(op.Agent))
	if err := edit(d, req.Msg); err != nil {
		return nil, err
	}
	if op.Defaults, err = proto.Marshal(d); err != nil {
		return nil, err
	}
	if grows := len(op.Defaults) > len(agent.GetDefaults()); grows {
		if err := s.Quota.MakeRoom(auth.Caller(ctx), op); err != nil {
			return nil, err
		}
	}
	if _, err := s.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_SetAgentDefaults{SetAgentDefaults: op}}); err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.SetAgentDefaultsResponse{Agent: op.Agent, Defaults: d}), nil
}

func edit(d *skerryv1.AgentDefaults, req *skerryv1.SetAgentDefaultsRequest) error {
	fields := d.ProtoReflect().Descriptor().Fields()
	var names []string
	for i := range fields.Len() {
		names = append(names, fields.Get(i).TextName())
	}
	for i, name := range req.GetUnset() {
		switch field := cmp.Or(fields.ByTextName(strings.ReplaceAll(name, "-", "_")), fields.ByJSONName(name)); {
		case name == "all":
			d.Reset()
		case name == "volume": // the CLI's flag
			d.Volumes = nil
		case field == nil:
			return problem.Invalid(fmt.Sprintf("unset[%d]", i), "use "+strings.Join(names, ", ")+" or all", "%.64q is not a default", name)
		default:
			d.ProtoReflect().Clear(field)
		}
	}
	if len(req.GetDefaults().GetVolumes()) > 0 {
		d.Volumes = nil // Merge appends
	}
	proto.Merge(d, req.GetDefaults())
	d.ProtoReflect().SetUnknown(nil)
	return validate(d)
}

// validate leaves maximums and volume names to the runner of each call.
func validate(d *skerryv1.AgentDefaults) error {
	if proto.Size(d) > maxBytes {
		return problem.Limit("defaults", fmt.Sprintf("%d bytes", maxBytes), "name fewer volumes")
	}
	if every, err := units.ParseDuration(cmp.Or(d.GetCheckpointEvery(), "0")); err != nil || every != 0 && every < time.Second {
		return problem.Invalid("defaults.checkpointEvery", "use a duration such as 10m", "%.64q is not a duration of at least 1s", d.GetCheckpointEvery())
	}
	if _, err := ids.Parse(ids.Instance, d.GetInstance()); d.GetInstance() != "" && err != nil {
		return problem.Invalid("defaults.instance", "", "%.64q is not the ID of an instance", d.GetInstance()).
			Suggest("use an ID from %s", action.ListInstances)
	}
	if _, err := resources.ParseGrace("defaults.", d.GetGrace()); err != nil {
		return err
	}
	_, err := resources.Parse("defaults.", d)
	return cmp.Or(err, resources.CheckShellMode("defaults.", d.GetShellMode()))
}

package mcp

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"reflect"
	"strings"
	"sync"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/origin"
	"skerry.internal/internal/api/toolpolicy"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// place is where a command or file tool works. The zero value is the workspace.
type place struct {
	Instance string `json:"instance,omitempty" jsonschema:"ID of the instance to work in, or none for the workspace. Default: your default instance, if you have one."`
	User     string `json:"user,omitempty" jsonschema:"User in the instance, such as root. Default: the instance's."`
}

// noInstance overrides the agent's default instance.
const noInstance = "none"

var placeParams = sync.OnceValue(func() []param { return paramsOf(reflect.TypeFor[place]()) })

func placeable(name string) bool { return inInstance[name] != "" }

type placeKey struct{}

// placeOf returns the instance of the current call, or "".
func placeOf(ctx context.Context) string {
	p, _ := ctx.Value(placeKey{}).(place)
	return p.Instance
}

// defaultInstance returns "" if the caller is not an agent yet, or the coordinator has no defaults.
func (c Clients) defaultInstance(ctx context.Context) (string, error) {
	if c.API == nil {
		return "", nil
	}
	res, err := invoke(ctx, skerryv1connect.NewDefaultsServiceClient(c.API.Connection()).GetAgentDefaults, &skerryv1.GetAgentDefaultsRequest{})
	if code := connect.CodeOf(err); code == connect.CodeNotFound || code == connect.CodeUnimplemented {
		return "", nil
	}
	return res.GetDefaults().GetInstance(), err
}

// placedCall is a call of a placeable tool.
type placedCall struct {
	place
	byDefault bool
	// rest are the tool's own arguments. all also names the place, for an approval.
	rest, all json.RawMessage
}

// locate takes the place out of a call's arguments, and may apply the agent's default.
func locate(ctx context.Context, c Clients, raw json.RawMessage, useDefault bool) (call placedCall, err error) {
	call.rest, call.all = raw, raw
	given, own := map[string]json.RawMessage{}, map[string]json.RawMessage{}
	if len(raw) > 0 && json.Unmarshal(raw, &given) != nil {
		return call, problem.Invalid("", "send an object with the tool's parameters", "the arguments are not a JSON object")
	}
	for name, value := range given {
		if isPlaceParam(name) {
			own[name] = value
			delete(given, name)
		}
	}
	if len(own) > 0 {
		call.rest = encodeArguments(given)
		if _, err := decode(encodeArguments(own), placeParams(), reflect.ValueOf(&call.place).Elem()); err != nil {
			return call, err
		}
	}
	if call.Instance == defaultChoice {
		call.Instance = ""
	}
	if call.byDefault = call.Instance == "" && useDefault; call.byDefault {
		if call.Instance, err = c.defaultInstance(ctx); err != nil {
			return call, err
		}
	}
	if call.Instance == noInstance {
		call.Instance = ""
	}
	if call.Instance == "" && call.User != "" {
		return call, problem.Invalid("user", "remove it", "applies only in an instance")
	} else if call.Instance != "" {
		all := map[string]json.RawMessage{}
		all["instance"], _ = json.Marshal(call.Instance)
		all["user"], _ = json.Marshal(call.User)
		maps.Copy(all, given)
		call.all = encodeArguments(all)
	}
	return call, nil
}

func isPlaceParam(name string) bool { return foldName(name) == "instance" || foldName(name) == "user" }

func encodeArguments(given map[string]json.RawMessage) json.RawMessage {
	raw, _ := json.Marshal(given) // the values were decoded as JSON
	return raw
}

// runPlaced runs a placeable tool.
func (c catalog) runPlaced(ctx context.Context, clients Clients, t tool, raw json.RawMessage) (*result, error) {
	call, err := locate(ctx, clients, raw, c.usesInstances())
	if err != nil {
		return nil, err
	}
	if call.Instance != "" && !c.allowsInInstance(t.name) {
		return nil, origin.Refused(ctx, toolpolicy.Denied("work in the workspace: pass \"none\" as the instance", t.name+" in an instance"))
	}
	if c.policy().NeedsApproval(t.name, t.like) {
		if err := approved(ctx, clients, t, call.rest, call.all); err != nil {
			return nil, err
		}
	}
	if call.Instance == "" {
		return t.handler.run(ctx, clients, call.rest)
	}
	clients.Starter = instanceStarter{clients.Starter, call.place}
	clients.Files = instanceFiles{clients.Files, instanceio.Files{API: instanceio.FilesAPI(clients.API.Connection()), Instance: call.Instance, User: call.User},
		skerryv1connect.NewInstanceSearchServiceClient(clients.API.Connection())}
	r, err := t.handler.run(context.WithValue(ctx, placeKey{}, call.place), clients, call.rest)
	if err != nil && call.byDefault {
		err = cmp.Or(unusableDefault(ctx, clients, call.Instance), err)
	}
	return r, err
}

// usesInstances reports whether the token may work in instances. That has the power of
// run_shell: any program can be replaced, and no path is protected.
func (c catalog) usesInstances() bool {
	return c.policy().RunsAnyCommand() && c.offers(tool{permission: skerryv1.PermissionShell})
}

// allowsInInstance also refuses a tool with fixed parameters, which were meant for the workspace.
func (c catalog) allowsInInstance(name string) bool {
	return c.usesInstances() && len(c.policy().Parameters(name)) == 0
}

// unusableDefault returns an error if the agent's default instance does not run.
func unusableDefault(ctx context.Context, c Clients, id string) error {
	const leave = "return to the workspace: call agent_defaults with unset [\"instance\"]"
	res, err := invoke(ctx, c.instances().GetInstance, &skerryv1.GetInstanceRequest{InstanceId: id})
	switch in := res.GetInstance(); {
	case connect.CodeOf(err) == connect.CodeNotFound, in.GetState() == skerryv1.InstanceFailed:
		return problem.New(connect.CodeNotFound, problem.NotFound, "start another with instance_start and pass its ID to agent_defaults, or "+leave,
			"your default instance %s and its files no longer exist", id)
	case in.GetState() == skerryv1.InstanceStopped, in.GetState() == skerryv1.InstancePaused:
		return problem.New(connect.CodeFailedPrecondition, problem.InstanceNotRunning, "continue with its files: call instance_change with operation resume, or "+leave,
			"your default instance %s is %s", id, strings.TrimSuffix(in.State+": "+clipText(in.Detail, 200), ": "))
	}
	return nil
}

// instanceStarter starts commands in an instance.
type instanceStarter struct {
	Starter
	in place
}

// RunShell implements Starter.
func (s instanceStarter) RunShell(ctx context.Context, req *connect.Request[skerryv1.RunShellRequest]) (*connect.Response[skerryv1.RunShellResponse], error) {
	req.Msg.Options.Instance, req.Msg.Options.User = s.in.Instance, s.in.User
	return s.Starter.RunShell(ctx, req)
}

// RunCommand implements Starter.
func (s instanceStarter) RunCommand(ctx context.Context, req *connect.Request[skerryv1.RunCommandRequest]) (*connect.Response[skerryv1.RunCommandResponse], error) {
	req.Msg.Options.Instance, req.Msg.Options.User = s.in.Instance, s.in.User
	return s.Starter.RunCommand(ctx, req)
}

package mcp

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const listedVolumes = 100

var agentTools = []tool{{
	name: "list_volumes", title: "List volumes", toolset: "executions", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "List the host directories (data sets, weights, scratch space) that your commands can mount with volumes. They are not part of snapshots.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		Runner string `json:"runner_id,omitempty" jsonschema:"List only this runner's volumes."`
	}) (*result, error) {
		return forward(ctx, skerryv1connect.NewVolumeServiceClient(c.API.Connection()).ListVolumes, &skerryv1.ListVolumesRequest{Runner: a.Runner}, volumesText)
	}),
}, {
	name: "agent_defaults", title: "Show or set default options", toolset: "agents", permission: skerryv1.PermissionFiles, effect: idempotent,
	description: "Set the options that apply when your later calls omit them, and show all current defaults. Without parameters, changes nothing.",
	handler:     typed(agentDefaults),
}, {
	name: "fork_agent", title: "Fork a child agent", toolset: "agents", permission: skerryv1.PermissionFiles, effect: destructive,
	description: "Create a child agent whose workspace starts from one of your snapshots. It has your permissions and defaults and can use your environments. " +
		"Returns its secret token once.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		Name     string `json:"name" jsonschema:"Name of the new agent."`
		Snapshot string `json:"snapshot,omitempty" jsonschema:"Snapshot digest. Default: the latest."`
		Runner   string `json:"runner_id,omitempty" jsonschema:"Runner for the child. Default: your current runner."`
	}) (*result, error) {
		req := &skerryv1.ForkAgentRequest{Name: a.Name, Snapshot: a.Snapshot, Runner: a.Runner}
		return forward(ctx, skerryv1connect.NewForkServiceClient(c.API.Connection()).ForkAgent, req, func(r *skerryv1.ForkAgentResponse) string {
			return fmt.Sprintf("created agent %s with workspace %s on %s\ntoken: %s", r.Agent.GetName(), r.Workspace.GetId(), r.Workspace.GetRunner(), r.Secret)
		})
	}),
}}

func volumesText(r *skerryv1.ListVolumesResponse) string {
	head := truncate(&r.Volumes, listedVolumes, "volumes")
	if n := len(r.UnreachableRunners); n > 0 {
		head += "partial list; unreachable runners: " + firstOf(r.UnreachableRunners, n) + "\n"
	}
	return head + rows(r.Volumes, func(v *skerryv1.Volume) string {
		access := "read-only"
		if v.Writable {
			access = "writable"
		}
		v.Description = clipText(v.Description, 200)
		return strings.TrimSpace(fmt.Sprintf("%s  /data/%[1]s  %s  on %s  %s", v.Name, access, v.Runner, pathText(v.Description))) + "\n"
	})
}

func agentDefaults(ctx context.Context, c Clients, a struct {
	liveArgs
	optionArgs[skerryv1.AgentDefaults]
	shellArgs
	Instance string   `json:"instance,omitempty" jsonschema:"ID of the instance in which your commands and file tools work, instead of the workspace."`
	Unset    []string `json:"unset,omitempty" jsonschema:"Names of the defaults to remove, or all."`
}) (*result, error) {
	a.Options.Live, a.Options.ShellMode, a.Options.Instance = a.Live, a.ShellMode, a.Instance
	res, err := invoke(ctx, skerryv1connect.NewDefaultsServiceClient(c.API.Connection()).SetAgentDefaults, &skerryv1.SetAgentDefaultsRequest{Unset: a.Unset, Defaults: a.Options})
	if err != nil {
		return nil, err
	}
	text, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(res.Defaults)
	if err != nil {
		return nil, err
	}
	if res.Defaults.GetInstance() != "" {
		text = append(text, "\n"+instanceInstructions...)
	}
	return message(res, fmt.Sprintf("defaults of %s: %s", res.Agent, text))
}

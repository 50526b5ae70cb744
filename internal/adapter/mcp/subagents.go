package mcp

import (
	"context"
	"fmt"

	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var (
	agentsWorker = worker{name: "agents", api: true, lasting: true}
	evolveWorker = worker{name: "evolve", api: true, lasting: true}
)

var subagentTools = []tool{{
	name: "task", title: "Delegate a task to a subagent", toolset: "agents", needs: "model", permission: skerryv1.PermissionFiles, effect: destructive,
	description: "Run one task in a subagent and wait for its summary. It has its own workspace with copies of inputPaths; the files that it writes come back under outputPath. " +
		"Calls may overlap. If the call is interrupted, the task continues: repeat the same call to get its result.",
	handler: typed(func(ctx context.Context, c Clients, a toolspec.Task) (*result, error) {
		for i, name := range a.Tools {
			if _, ok := ctx.Value(finderKey{}).(finder).find(name); !ok {
				return nil, problem.Invalid(fmt.Sprintf("tools[%d]", i), "use a name from tool_search", "%.64q is not one of your tools", name)
			}
		}
		return agentsWorker.call(ctx, c, "task", a)
	}),
}, {
	name: "agent_spawn", title: "Start a subagent", toolset: "agents", needs: "model", permission: skerryv1.PermissionFiles, effect: destructive,
	description: "Start a conversation with a subagent. general-purpose shares your workspace. If the status is running, get the reply with task_output.",
	handler:     onWorker[toolspec.AgentSpawn](agentsWorker),
}, {
	name: "agent_send", title: "Message a subagent", toolset: "agents", needs: "model", permission: skerryv1.PermissionFiles, effect: destructive,
	description: "Continue the conversation with an idle subagent. If the status is running, get the reply with task_output.",
	handler:     onWorker[toolspec.AgentSend](agentsWorker),
}, {
	name: "agent_list", title: "List subagents", toolset: "agents", needs: "model", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "List your newest 100 subagents, and the agent ids that you can spawn.",
	handler:     onWorker[toolspec.AgentList](agentsWorker),
}, {
	name: "invoke_agent", title: "Invoke an agent", toolset: "agents", needs: "model", permission: skerryv1.PermissionFiles, effect: destructive,
	description: "Give input to a declared or labelled subagent and wait for its output. If the call is interrupted, repeat it to get that output.",
	handler:     onWorker[toolspec.InvokeAgent](agentsWorker),
}, {
	name: "task_output", title: "Get a task's result", toolset: "agents", needs: "model", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "Return the status of a subagent's task, with its result or error.",
	handler:     onWorker[toolspec.TaskOutput](agentsWorker),
}, {
	name: "task_cancel", title: "Cancel a task", toolset: "agents", needs: "model", permission: skerryv1.PermissionFiles, effect: idempotent,
	description: "Stop a subagent's task and its commands. A finished task is not affected.",
	handler:     onWorker[toolspec.TaskCancel](agentsWorker),
}, {
	name: "task_list", title: "List tasks", toolset: "agents", needs: "model", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "List the newest 100 tasks of your subagents.",
	handler:     onWorker[toolspec.TaskList](agentsWorker),
}}

var evolveTools = []tool{{
	name: "create_evolve_run", title: "Start an evolution run", toolset: "evolve", needs: "model", permission: skerryv1.PermissionShell, effect: destructive,
	description: "Propose a search in which a model repeatedly rewrites a program or text to raise a held-out score. The scoring is frozen and probed first; " +
		"refusedBecause says what to change. The run starts after approval, and reports its end in your inbox.",
	handler: onWorker[toolspec.CreateEvolveRun](evolveWorker),
}, {
	name: "get_evolve_run", title: "Show an evolution run", toolset: "evolve", needs: "model", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "Return a run's status, its scores and the path of its best candidate. Never waits.",
	handler:     onWorker[toolspec.GetEvolveRun](evolveWorker),
}}

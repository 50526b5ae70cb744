package toolspec

import "encoding/json"

// KeyPrefixMeta is the entry of a call's _meta that starts the idempotency keys which the
// server generates. A subagent sets it to find all commands of its task.
const KeyPrefixMeta = "skerry/keyPrefix"

// Task has the arguments of task.
type Task struct {
	Description  string   `json:"description" max:"80" jsonschema:"Short title of the task."`
	Prompt       string   `json:"prompt" max:"20000" jsonschema:"Complete instructions. The subagent does not see your conversation."`
	InputPaths   []string `json:"inputPaths,omitempty" max:"50" jsonschema:"Files and directories to copy into the subagent's workspace."`
	MaxTurns     uint32   `json:"max_turns,omitempty" min:"1" max:"300" jsonschema:"Maximum number of model calls. Default: 50."`
	Timeout      uint32   `json:"timeout_seconds,omitempty" min:"1" max:"3600" jsonschema:"Time after which the task fails. Default: 3600."`
	SpecialistID string   `json:"specialistId,omitempty" max:"80" jsonschema:"Use the prompt, model and tools of subagents/ID.md."`
	SubagentType string   `json:"subagent_type,omitempty" max:"80" jsonschema:"Same as specialistId."`
	Tools        []string `json:"tools,omitempty" max:"32" jsonschema:"The only tools that the subagent may call."`
	Brief        *Brief   `json:"brief,omitempty" jsonschema:"Structured requirements."`
}

// Brief states a task's requirements.
type Brief struct {
	Goal               string          `json:"goal" max:"2000" jsonschema:"What to achieve."`
	Constraints        []string        `json:"constraints" max:"20" jsonschema:"At least one constraint."`
	OutputRequirements []string        `json:"outputRequirements" max:"20" jsonschema:"At least one requirement for the answer."`
	CollaborationRules []string        `json:"collaborationRules" max:"12" jsonschema:"At least one rule for working with you."`
	OutputJSONSchema   json.RawMessage `json:"outputJsonSchema,omitempty" jsonschema:"JSON Schema of up to 20000 bytes. An answer that violates it fails the task."`
	Version            uint32          `json:"version,omitempty" min:"1" max:"1000" jsonschema:"Your revision number of the brief."`
}

// AgentSpawn has the arguments of agent_spawn.
type AgentSpawn struct {
	AgentID string  `json:"agent_id" max:"80" jsonschema:"general-purpose, or the ID of a file subagents/ID.md."`
	Task    string  `json:"task,omitempty" max:"100000" jsonschema:"First message. Without it, only a session is created."`
	Label   string  `json:"label,omitempty" max:"80" jsonschema:"Unique name for use with agent_send."`
	Timeout *uint32 `json:"timeout_seconds,omitempty" max:"600" clamp:"1" jsonschema:"How long to wait for the reply; the task then continues in the background. Default: 30."`
}

// AgentSend has the arguments of agent_send.
type AgentSend struct {
	AgentKey string  `json:"agent_key,omitempty" max:"200" jsonschema:"Key from agent_spawn. Give either this or label."`
	Label    string  `json:"label,omitempty" max:"80" jsonschema:"Label given to agent_spawn."`
	Message  string  `json:"message" max:"100000" jsonschema:"Next message of the conversation."`
	Timeout  *uint32 `json:"timeout_seconds,omitempty" max:"600" clamp:"1" jsonschema:"How long to wait for the reply; the task then continues in the background. Default: 30."`
}

// AgentList has the arguments of agent_list.
type AgentList struct{}

// InvokeAgent has the arguments of invoke_agent.
type InvokeAgent struct {
	NodeID string          `json:"nodeId" max:"80" jsonschema:"A subagent's label, or the ID of a file subagents/ID.md."`
	Input  json.RawMessage `json:"input,omitempty" jsonschema:"The agent's input, up to 100000 bytes."`
}

// TaskOutput has the arguments of task_output.
type TaskOutput struct {
	TaskID  string  `json:"task_id" max:"80" jsonschema:"ID of the task."`
	Block   *bool   `json:"block,omitempty" jsonschema:"Wait for the task to finish. Default: true."`
	Timeout *uint32 `json:"timeout,omitempty" max:"600000" clamp:"1" jsonschema:"Milliseconds to wait; expiry cancels nothing. Default: 30000."`
}

// TaskCancel has the arguments of task_cancel.
type TaskCancel struct {
	TaskID string `json:"task_id" max:"80" jsonschema:"ID of the task."`
}

// TaskList has the arguments of task_list.
type TaskList struct {
	StatusFilter string `json:"status_filter,omitempty" enum:"running,completed,failed,cancelled,all" jsonschema:"List only tasks with this status. Default: all."`
}

package toolspec

// Query is the argument of memory_search and query_graph.
type Query struct {
	Query string `json:"query" bytes:"1000" jsonschema:"Text to find. Case is ignored."`
}

// SessionSearch has the arguments of session_search.
type SessionSearch struct {
	Query string `json:"query" bytes:"1000" jsonschema:"Text to find. Case is ignored."`
	Agent string `json:"agentId,omitempty" jsonschema:"Search only this agent's sessions."`
	Max   uint32 `json:"maxResults,omitempty" min:"1" max:"100" clamp:"1" jsonschema:"Maximum number of matches. Default: 10."`
}

// SessionList has the arguments of session_list.
type SessionList struct {
	Agent string `json:"agentId" jsonschema:"Name of a directory in agents/."`
}

// SessionHistory has the arguments of session_history.
type SessionHistory struct {
	SessionList
	Session string `json:"sessionId" jsonschema:"ID from session_list."`
	Last    uint32 `json:"lastN,omitempty" min:"1" max:"100" clamp:"1" jsonschema:"Number of messages. Default: 20."`
}

// Plan is the argument of update_plan, and the value of a record of kind "plan".
type Plan struct {
	Steps       []PlanStep `json:"plan" max:"20" jsonschema:"All steps. An empty list clears the plan."`
	Explanation string     `json:"explanation,omitempty" max:"2000" jsonschema:"Why the plan changed."`
}

// SubagentPlan ends the record name of a subagent's plan, because the subagent may run as its parent.
const SubagentPlan = "/subagent"

// PlanStep is one step of a Plan.
type PlanStep struct {
	Step   string `json:"step" max:"1000" jsonschema:"What to do."`
	Status string `json:"status" enum:"pending,in_progress,completed" jsonschema:"Progress of the step."`
}

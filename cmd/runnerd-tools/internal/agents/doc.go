// Package agents runs subagents: a model in a tool loop, under a narrower token.
//
// Subagents and evolve workers reuse child agents, with a token per task, because the number
// of children is limited. Their state is in the worker's directory.
//
// A malformed or unknown tool call returns an error to the model, and the task continues. When the
// context window is full, old turns are dropped and long tool results are shortened, but the
// transcript keeps everything and the model still sees its plan. After a restart of the host, the
// model is told which of its calls have an unknown outcome.
//
// Transcripts use AgentScope's layout, in agents/ID/sessions of the parent's workspace. KEY.log.jsonl
// has every entry, and KEY.jsonl has what remains in the model's context. They are updated when a task
// ends, and between steps at most every 15 seconds.
package agents

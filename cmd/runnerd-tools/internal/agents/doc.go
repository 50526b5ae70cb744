// Package agents runs subagents: a model in a tool loop, under a narrower token.
//
// Subagents and evolve workers reuse child agents, with a token per task, because the number
// of children is limited. Their state is in the worker's directory.
package agents

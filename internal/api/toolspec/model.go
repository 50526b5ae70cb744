package toolspec

import "time"

// ModelSettings configure the agents and evolve workers.
type ModelSettings struct {
	Service
	Names           []string // the first is the default
	RequestTimeout  time.Duration
	MaxOutputTokens int64
	ThinkingKwarg   string
	RequestFields   map[string]any `json:",omitempty"`

	ContextBytes    int
	TaskTokens      int64
	ConcurrentTasks int

	EvolveWithoutApproval bool
}

package mcp

import (
	"fmt"
	"strings"
)

// The booleans below are pointers, so that an omitted one uses the agent's default.

type liveArgs struct {
	Live *bool `json:"live,omitempty" jsonschema:"Read the files as they are now, including what running commands have written."`
}

type concurrentArgs struct {
	Concurrent *bool `json:"concurrent,omitempty" jsonschema:"Do not wait for running commands, and do not block later calls."`
}

type shellArgs struct {
	ShellMode string `json:"shell_mode,omitempty" enum:"strict,plain" jsonschema:"strict (the initial default) runs bash with -euo pipefail; plain runs ordinary bash."`
}

// launchArgs are the options that commands, NPU jobs and agent defaults share.
type launchArgs struct {
	concurrentArgs
	CheckpointEvery string   `json:"checkpoint_every,omitempty" jsonschema:"Commit stable files at this interval while the command runs, such as 10m."`
	CPUs            float64  `json:"cpus,omitempty" jsonschema:"CPUs to reserve; also the limit."`
	Memory          string   `json:"memory,omitempty" jsonschema:"Memory to reserve, such as 32G; also the limit."`
	Shm             string   `json:"shm,omitempty" jsonschema:"Size of /dev/shm, such as 8G."`
	Volumes         []string `json:"volumes,omitempty" jsonschema:"Names from list_volumes to mount at /data/NAME."`
	PersistentHome  *bool    `json:"persistent_home,omitempty" jsonschema:"Keep HOME on disk between commands, for caches and settings. Counts toward the quota."`
}

const homeNote = "HOME is small and is wiped after each command unless persistent_home is set."

// staleText warns that a committed read may be out of date.
func staleText(running []string) string {
	if len(running) == 0 {
		return ""
	}
	return fmt.Sprintf("committed files only; set live to see the changes of running executions: %s\n", firstOf(running, len(running)))
}

// firstOf names the first few of total items.
func firstOf(items []string, total int) string {
	const most = 8
	items = items[:min(len(items), most)]
	text := strings.TrimSuffix(rows(items, func(s string) string { return pathText(s) + ", " }), ", ")
	if total > len(items) {
		text += fmt.Sprintf(" and %d more", total-len(items))
	}
	return text
}

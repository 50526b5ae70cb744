package execution

import (
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/portforward"
	"skerry.internal/runnerd/internal/exec/ranks"
	"skerry.internal/sandbox/supervisor"
)

// Launch is what must be known to start an execution, and a Launcher builds its sandbox.
// Package live documents the fields and methods.
//
//nolint:revive // aliases of documented types
type (
	Launch          = live.Launch
	Attachments     = live.Attachments
	Build           = live.Build
	Devices         = live.Devices
	Instance        = live.Instance
	InstanceSandbox = live.InstanceSandbox
	Job             = live.Job
	NetworkFilter   = live.NetworkFilter
	Rank            = live.Rank
	Resources       = live.Resources
	Launcher        = live.Launcher
	RankLauncher    = live.RankLauncher
	RefusedError    = live.RefusedError
)

// Gangs is the runner's side of GangControlService.
type Gangs = ranks.Gangs

// Forward is a connection to a port of a sandbox.
type Forward = portforward.Forward

// MaxForwards limits the connections to one execution.
const MaxForwards = portforward.Max

// InstanceDetail is the detail of an instance's exit or of its command's, as an agent may see it.
func InstanceDetail(exit supervisor.Exit) string { return live.Detail(exit) }

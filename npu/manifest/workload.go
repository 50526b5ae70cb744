package manifest

import (
	"encoding/json"
	"time"
)

// Places in the sandbox of a job.
const (
	// AssetDir is where the operator's files are, by their names.
	AssetDir = "/run/skerry/assets"
	// FileDir is where Workload.Files are, unless Run.Files says otherwise.
	FileDir = "/run/skerry/job"
)

// Workload is what a manifest allows. Whoever gets one must not change it.
type Workload struct {
	ID          string
	Label       string
	Description string
	// Source is the manifest's file, or "built-in".
	Source string
	// Argv are templates; Command fills them in.
	Argv        []string
	Chips       Chips
	Nodes       Nodes
	Environment Environment
	// TimeLimit is the longest that a job may run. Grace is what it has between
	// SIGTERM and SIGKILL.
	TimeLimit, Grace time.Duration
	Network          Network
	// Env are templates that name nothing of the agent's.
	Env map[string]string
	// Outputs are patterns of paths relative to the workspace, in which "**" stands
	// for any number of directories.
	Outputs []string
	// OutputList is the workspace-relative path of a file that the job writes, with
	// one workspace-relative path of an output a line; "": none.
	OutputList string
	// ConfigRequired says that a job needs a config; Schema, if one is taken at all,
	// is its JSON Schema.
	ConfigRequired bool
	Schema         json.RawMessage
	Inputs         []Input
	Assets         []Asset
	// Files are programs and the like that a job gets read-only, by name.
	Files map[string][]byte
	// Unavailable says what the operator must set before jobs can run; "": nothing.
	Unavailable string

	argv    []template
	env     map[string]template
	schema  *schema
	digests *digests
}

// Chips are the devices that a job may ask for.
type Chips struct {
	Min, Max, Default int
	Kind              string // npu.Device.Kind; "": any
	MinMemory         uint64 // bytes a device; 0: any
}

// Nodes make a workload's jobs gangs, with Chips on each node. The zero value is no gang.
type Nodes struct {
	Min, Max int
	// Network names the runner's policy that gives the host's network. It may be "" if Max is 1.
	Network string
	// RankTable is the version of the HCCL rank table to write, or "".
	RankTable string
}

// Environment is what a job needs of a Python or R environment.
type Environment struct {
	Required bool
	Language string // "python", "r" or "": any
	Packages []string
}

// Network is what a job may reach.
type Network struct {
	// Allow has the rules of an egress allowlist; empty: no network.
	Allow []string
}

// Kind of an input.
type Kind string

// Kinds of inputs.
const (
	KindFile Kind = "file"
	KindDir  Kind = "dir"
)

// Input is a file or directory of the workspace that a job reads.
type Input struct {
	Name string
	// From is the JSON pointer to the field of the config that has its path; else it
	// is always at Path.
	From, Path string
	Kind       Kind
	// Optional: a job runs without it.
	Optional bool
}

// Asset is a file or directory of the operator's that a job sees read-only.
type Asset struct {
	Name        string
	Description string
	Host        string // absolute; "": the operator has not set it
	Sandbox     string // absolute
	SHA256      string // of a file, lower-case hexadecimal; "": not pinned
	Optional    bool   // jobs run without it
}

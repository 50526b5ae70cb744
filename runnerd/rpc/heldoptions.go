package rpc

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/visit"
	"skerry.internal/internal/format/units"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// showResolved completes the record of a command that its home has accepted, so that it shows
// the same options while it waits for a visit as it would in the home's own queue.
func showResolved(c *skerryv1.Command, req *skerryv1.HoldExecutionRequest) {
	held := req.GetHeld()
	options := cmp.Or(req.GetRequest().GetShell().GetOptions(), req.GetRequest().GetCommand().GetOptions())
	defaults := &skerryv1.AgentDefaults{}
	_ = proto.Unmarshal(held.GetDefaults(), defaults) // a coordinator has encoded them
	every := cmp.Or(options.GetCheckpointEvery(), req.GetRequest().GetJob().GetCheckpointEvery(), defaults.GetCheckpointEvery(), "0")
	interval, _ := units.ParseDuration(every) // the runner that starts it refuses an invalid one

	c.CheckpointEveryS = uint32(interval / time.Second)
	c.GraceS = held.GetGraceS()
	c.Concurrent = held.GetConcurrent()
	c.Cpus = held.GetCpus()
	c.ShmBytes = held.GetShm()
	c.Volumes = held.GetVolumes()
	if held.GetRequestsMemory() {
		c.MemoryBytes = held.GetMemory()
	}
	if home := held.GetSettings(); home != nil && !visit.OnlyOwner(home) {
		c.TimeoutS = cmp.Or(held.GetTimeoutS(), uint32(home.GetDefaultTimeout().GetSeconds()))
		c.Network = cmp.Or(held.GetNetwork(), home.GetDefaultNetwork(), skerryv1.NetworkNone)
	}
}

package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"skerry.internal/envmgr"
	"skerry.internal/internal/api/resources"
	"skerry.internal/internal/format/units"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/devices"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/cluster/allocation"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/tools/skillsets"
	"skerry.internal/runnerd/workspace"
)

// submitter checks requests to run commands and jobs, and passes them to the engine.
type submitter struct {
	name, tier   string
	tierAtLeast  func(string) bool
	resolveImage func(name string) (string, error)
	owner        func(project string, w *workspace.Workspace) (uid, gid int)
	current      func() settings
	skillSets    skillsets.Cache
	environments *envmgr.Service
	devices      *devices.Devices
	allocation   *allocation.Clock
	engine       *execution.Engine
	instances    *instances.Manager // nil: there are none
	images       *imagestore.Store  // nil: there is none
	backend      string
	// settingsReport and hostOwner are as in Config.
	settingsReport func(maxAge time.Duration) *skerryv1.SettingsReport
	hostOwner      func(ctx context.Context, agent, project string) (*skerryv1.HostOwner, error)
}

// sharedOptions are the options that commands and jobs have in common.
type sharedOptions interface {
	GetConcurrent() bool
	GetCheckpointEvery() string
	GetGrace() string
	GetCpus() float64
	GetMemory() string
	GetShm() string
	GetVolumes() []string
	GetPersistentHome() bool
}

// submission is an execution whose options are being checked.
type submission struct {
	header    http.Header
	workspace *workspace.Workspace
	options   sharedOptions
	join      string
	// prefix precedes an option's name in errors.
	prefix  string
	launch  *execution.Launch
	command *skerryv1.Command
}

// applyOptions copies valid options into the launch and the record.
func (s *submitter) applyOptions(ctx context.Context, sub submission) error {
	err := cmp.Or(s.applyResources(sub), s.applyConcurrency(sub), s.applyGrace(sub))
	if err == nil {
		err = s.applyAttachments(ctx, sub)
	}
	if err == nil {
		err = s.applyHomeTerms(ctx, sub)
	}
	return sub.noteDefault(err)
}

// noteDefault adds to the refusal of an option that the caller has not set it.
func (sub submission) noteDefault(err error) error {
	if p, ok := errors.AsType[*problem.Error](err); ok {
		for name := range strings.SplitSeq(sub.header.Get(skerryv1.HeaderDefaulted), ",") {
			if name != "" && strings.EqualFold(p.Field, sub.prefix+strings.ReplaceAll(name, "_", "")) {
				p.Message += " (the value comes from the agent's defaults)"
			}
		}
	}
	return err
}

func (s *submitter) applyGrace(sub submission) error {
	grace, err := resources.ParseGrace(sub.prefix, sub.options.GetGrace())
	if err != nil {
		return err
	}
	sub.launch.Grace, sub.command.GraceS = grace, uint32(grace/time.Second)
	return s.checkGrace(sub.prefix, grace)
}

func (s *submitter) checkGrace(prefix string, grace time.Duration) error {
	if limit := s.current().MaxGrace; grace > limit {
		return problem.Limit(prefix+"grace", limit.String(), "use a shorter time, or ask an admin to raise max_grace")
	}
	return nil
}

func (s *submitter) applyConcurrency(sub submission) error {
	every, err := units.ParseDuration(cmp.Or(sub.options.GetCheckpointEvery(), "0"))
	if err != nil {
		return problem.Invalid(sub.prefix+"checkpointEvery", "use a duration such as 10m", "%v", err)
	}
	if every != 0 && (every < time.Second || every > s.current().MaxTimeout) {
		return problem.Invalid(sub.prefix+"checkpointEvery", fmt.Sprintf("use 1s to %v", s.current().MaxTimeout), "%v is out of range", every)
	}
	sub.launch.Concurrent, sub.launch.CheckpointEvery = sub.options.GetConcurrent() || sub.join != "", every
	sub.command.Concurrent, sub.command.CheckpointEveryS = sub.launch.Concurrent, uint32(every/time.Second)
	return nil
}

package rpc

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/envmgr"
	"skerry.internal/internal/api/toolpolicy"
	"skerry.internal/internal/api/visit"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/workspace"
)

// resolveSettings returns the settings with which this runner would run a command that it holds as its home.
func (s *submitter) resolveSettings(ctx context.Context, held *skerryv1.Held) (*skerryv1.CommandSettings, error) {
	if visit.OnlyOwner(held.GetSettings()) {
		owner, err := s.hostOwner(ctx, held.GetAgent(), held.GetProject())
		return &skerryv1.CommandSettings{Owner: owner}, err
	}
	// The runner that the workspace visits may allow more.
	if _, err := s.timeout(held.GetTimeoutS()); err != nil && held.GetWorkloadId() == "" {
		return nil, err
	}
	prefix := "options."
	if held.GetWorkloadId() != "" {
		prefix = ""
	}
	if err := s.checkGrace(prefix, time.Duration(held.GetGraceS())*time.Second); err != nil {
		return nil, err
	}
	settings := proto.CloneOf(s.settingsReport(reportLife).GetCommand())
	if len(held.GetVolumes()) == 0 || settings.Owner != nil {
		return settings, nil
	}
	var err error
	settings.Owner, err = s.hostOwner(ctx, held.GetAgent(), held.GetProject())
	return settings, err
}

// homeDefaults returns the settings that came with a call, or nil if the runner's own apply.
func homeDefaults(h http.Header) *skerryv1.CommandSettings {
	terms, _ := visit.ReadTerms(h) // applyHomeTerms returns the error
	return terms.GetSettings()
}

// acceptedRevision returns the revision that was the head of an environment when a held command was accepted, or else head.
func (s *submitter) acceptedRevision(ctx context.Context, h http.Header, c envmgr.Caller, head envmgr.Revision) (envmgr.Revision, error) {
	terms, err := visit.ReadTerms(h)
	if err != nil || terms.GetRevision() == "" || terms.GetRevision() == head.ID {
		return head, err
	}
	_, accepted, err := s.environments.Revision(ctx, c, terms.GetRevision())
	if err != nil && problem.Of(environmentProblem(err)).GetReason() != problem.NotFound {
		return head, err
	}
	if err != nil || accepted.Environment != head.Environment {
		e := problem.Missing("environmentId", "the environment's revision %s was removed while the command waited", terms.GetRevision())
		e.Remedy = "repeat the call to use the current revision, or pin a revision before you change its environment many times"
		return head, e
	}
	return accepted, nil
}

// applyHomeTerms gives a launch the settings that its home has resolved, or refuses it if this runner cannot.
// The launch must have all its other options.
func (s *submitter) applyHomeTerms(ctx context.Context, sub submission) error {
	terms, err := visit.ReadTerms(sub.header)
	if terms.GetSettings() == nil || err != nil {
		return err
	}
	home, l := terms.GetSettings(), sub.launch
	l.Settings = live.SettingsOf(home)
	if terms.GetRunner() == s.name {
		return nil
	}
	command := visit.Command{Project: l.Attachments.Project, Network: cmp.Or(l.Network, skerryv1.NetworkNone), Volumes: l.Attachments.Volumes,
		Chips: l.Devices != nil, Image: l.Image != "", Timeout: l.Timeout, Grace: l.Grace, CPUs: l.Resources.CPUs, Memory: l.Resources.Memory, Shm: l.Resources.Shm}
	command.Gang = l.Rank != nil && l.Rank.Size > 1
	// The other ranks of a multi-node job get their images themselves, and so does a new home after a migration.
	l.ImageFromHome = command.Image && !command.Gang && visit.OnVisit(sub.header)
	if l.Job != nil {
		command.Workload = l.Devices.Workload
	}
	l.Visit = &live.Visit{Terms: visit.Encode(terms), Command: command}
	obstacle := command.Obstacle(terms, s.settingsReport(0))
	if obstacle == "" && len(command.Volumes) > 0 && s.settingsReport(reportLife).GetCommand().GetOwner() == nil {
		owner, err := s.hostOwner(ctx, sub.workspace.Agent, command.Project)
		if err != nil {
			return err
		}
		if owner.GetUid() != home.GetOwner().GetUid() {
			obstacle = visit.OtherOwner(command.Project, terms.GetRunner())
		}
	}
	if obstacle == "" {
		return nil
	}
	return problem.New(connect.CodeFailedPrecondition, problem.NoRunner, "repeat the call, or name the workspace's own runner",
		"the command cannot visit %s: %s", s.name, obstacle)
}

// mayStartInstance reports whether a command's hints may suggest an instance. For a visit,
// the coordinator has checked that the home runs instances.
func (s *submitter) mayStartInstance(h http.Header) bool {
	if h.Get(toolpolicy.InstancesHeader) == "" {
		return false
	}
	if visit.OnVisit(h) {
		return true
	}
	return s.checkInstances() == nil && s.instances.Limits().Max > 0
}

// followHomeLimits applies the limits that come with each call on a visiting workspace, and removes them after a visit.
func followHomeLimits(ctx context.Context, h http.Header, w *workspace.Workspace) error {
	limits, known, err := visit.ReadLimits(h)
	if !known || err != nil || w.Fenced() {
		return err
	}
	return w.SetHomeLimits(ctx, limits)
}

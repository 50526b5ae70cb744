package rpc

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/visit"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/journal"
)

const heldPage = 500

// held is HoldControlService.
type held struct {
	name      string
	submitter *submitter
	queries   *execution.Queries
	records   *execution.HeldRecords
	journal   *journal.Journal
	jobs      npuCalls
}

// HoldExecution implements HoldControlService.
func (s held) HoldExecution(ctx context.Context, req *connect.Request[skerryv1.HoldExecutionRequest]) (*connect.Response[skerryv1.HoldExecutionResponse], error) {
	record := &skerryv1.Execution{Agent: req.Msg.GetHeld().GetAgent(), Workspace: req.Msg.GetHeld().GetWorkspace(), Runner: s.name}
	request, err := s.describe(req.Msg.GetRequest(), record)
	if err != nil {
		return nil, err
	}
	out := &skerryv1.HoldExecutionResponse{Known: true}
	if why := req.Header().Get(skerryv1.HeaderOnlyKnown); why == "" {
		out.Settings, err = s.resolve(ctx, req.Msg.GetHeld())
		if err != nil {
			return nil, err
		}
		s.noteManifest(req.Msg)
		if req.Msg.GetHeld().Defaults != nil { // a pool's request has none of this
			showResolved(record.Command, req.Msg)
		}
		out.ExecutionId, out.Known, err = s.records.Hold(ctx, record, req.Msg, identity(request))
	} else if out.ExecutionId, err = s.queries.Known(ctx, record, identity(request)); err == nil && out.ExecutionId == "" {
		err = problem.Draining(s.name, why)
	}
	return answer(out, err)
}

// resolve replaces the settings of a request that should have this runner's, and returns them.
func (s held) resolve(ctx context.Context, h *skerryv1.Held) (_ *skerryv1.CommandSettings, err error) {
	if h.GetSettings() != nil {
		h.Settings, err = s.submitter.resolveSettings(ctx, h)
	}
	return h.GetSettings(), err
}

// noteManifest records the workload of a job that has this runner's settings.
func (s held) noteManifest(req *skerryv1.HoldExecutionRequest) {
	job, settings := req.GetRequest().GetJob(), req.GetHeld().GetSettings()
	if job == nil || settings == nil || visit.OnlyOwner(settings) {
		return
	}
	if work := s.jobs.manifestOf(job.GetWorkloadId()); work != nil {
		req.Request.ManifestDigest = manifestDigest(*work)
	}
}

// describe fills in a record. It checks what does not depend on the pilot's configuration.
func (s held) describe(req *skerryv1.HeldRequest, record *skerryv1.Execution) (request proto.Message, err error) {
	withoutSkills := http.Header{skerryv1.HeaderOnlyKnown: {"held"}}
	var options *skerryv1.RunOptions
	switch r := req.GetRequest().(type) {
	case *skerryv1.HeldRequest_Shell:
		portable := proto.CloneOf(r.Shell)
		request, options, portable.Options = r.Shell, r.Shell.GetOptions(), portableOptions(r.Shell.GetOptions())
		_, record.Command, err = s.submitter.shellLaunch(withoutSkills, portable)
	case *skerryv1.HeldRequest_Command:
		portable := proto.CloneOf(r.Command)
		request, options, portable.Options = r.Command, r.Command.GetOptions(), portableOptions(r.Command.GetOptions())
		_, record.Command, err = s.submitter.commandLaunch(withoutSkills, portable)
	case *skerryv1.HeldRequest_Job:
		if err := checkKey("idempotencyKey", r.Job.GetIdempotencyKey()); err != nil {
			return nil, err
		}
		if len(r.Job.GetWorkloadId())+len(r.Job.GetConfigPath()) > maxProgram {
			return nil, problem.Limit("configPath", "4096 bytes with workloadId", "shorten them")
		}
		record.IdempotencyKey, record.Command = r.Job.GetIdempotencyKey(), &skerryv1.Command{}
		record.Workload = &skerryv1.WorkloadUse{WorkloadId: r.Job.GetWorkloadId(), ConfigPath: r.Job.GetConfigPath()}
		return r.Job, nil
	default:
		err = problem.Invalid("request", "call through a coordinator", "is empty")
	}
	if err != nil {
		return nil, err
	}
	if options.GetNodes() > 1 && cmp.Or(options.Network, skerryv1.NetworkNone) == skerryv1.NetworkNone { // no default gives it
		return nil, needsHostNetwork(nil)
	}
	record.IdempotencyKey, record.Interactive, record.Terminal = options.GetIdempotencyKey(), options.GetInteractive() != nil, options.GetInteractive().GetTerminal() != nil
	record.Command.TimeoutS, record.Command.Network = options.GetTimeoutS(), ""
	return request, nil
}

func portableOptions(o *skerryv1.RunOptions) *skerryv1.RunOptions {
	o = proto.CloneOf(cmp.Or(o, &skerryv1.RunOptions{}))
	o.Network, o.RequireTier, o.Image, o.TimeoutS = skerryv1.NetworkNone, "", "", 0
	return o
}

// ListHeld implements HoldControlService.
func (s held) ListHeld(ctx context.Context, req *connect.Request[skerryv1.ListHeldRequest]) (*connect.Response[skerryv1.ListHeldResponse], error) {
	page, err := s.journal.Held(ctx, req.Msg.GetAfter(), heldPage)
	return answer(&skerryv1.ListHeldResponse{Held: page}, err)
}

// AssignHeld implements HoldControlService.
func (s held) AssignHeld(ctx context.Context, req *connect.Request[skerryv1.AssignHeldRequest]) (*connect.Response[skerryv1.AssignHeldResponse], error) {
	request, err := s.journal.AssignHeld(ctx, req.Msg.GetExecutionId(), req.Msg.GetPilot())
	if errors.Is(err, journal.ErrNotFound) {
		return nil, problem.Missing("executionId", "the execution does not wait")
	}
	out := &skerryv1.AssignHeldResponse{Request: &skerryv1.HeldRequest{}}
	if req.Msg.GetPilot() != "" {
		out.Settings = s.submitter.settingsReport(0)
	}
	return answer(out, cmp.Or(err, proto.Unmarshal(request, out.Request)))
}

// EndHeld implements HoldControlService.
func (s held) EndHeld(ctx context.Context, req *connect.Request[skerryv1.EndHeldRequest]) (*connect.Response[skerryv1.EndHeldResponse], error) {
	if req.Msg.GetVerdict() == nil {
		return answer(&skerryv1.EndHeldResponse{}, s.journal.DropHeld(ctx, req.Msg.GetExecutionId()))
	}
	return answer(&skerryv1.EndHeldResponse{}, s.records.End(ctx, req.Msg.GetExecutionId(), req.Msg.GetState(), req.Msg.GetVerdict()))
}

package routing

import (
	"context"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// holdInputs adds to a launch that will wait what a runner fixes when it accepts one: a command's skills, or a job's config and optional inputs.
func (x runnerExecutor) holdInputs(ctx context.Context, l launch, to Target, need *skerryv1.Held) error {
	if WhyOnlyKnown(ctx) != "" {
		return nil
	}
	if l.body.GetJob() != nil {
		return x.holdConfig(ctx, l, to)
	}
	home, err := x.router.Reach(&raftlogv1.Workspace{Agent: to.Workspace.GetAgent(), Runner: state.HomeOf(to.Workspace)})
	if err != nil || home.skills == nil {
		return err
	}
	req := SkillRequest{Project: home.project, Artifact: l.options().GetSkillsArtifact()}
	// The home unpacks them now, so that the command has them even if they are deleted or their runners are down at its start.
	need.SkillSet, l.body.Skills, err = home.skills.Mount(ctx, home, req)
	return err
}

// optionalInputs returns the paths of a workload's optional inputs on any connected runner, and whether one has the workload.
func (c *Router) optionalInputs(workload string) (paths []string, known bool) {
	for _, l := range c.Links.All() {
		if w := fit.WorkloadOf(l.Inventory().Scheduling, workload); w != nil {
			paths = append(paths, w.GetOptionalInputs()...)
			known = true
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths), known
}

func (x runnerExecutor) holdConfig(ctx context.Context, l launch, to Target) error {
	job := l.body.GetJob()
	inputs, known := x.router.optionalInputs(job.GetWorkloadId())
	req := connect.NewRequest(&skerryv1.ReadJobConfigRequest{ConfigPath: job.GetConfigPath(), OptionalInputs: inputs, WorkloadId: job.GetWorkloadId()})
	to.address(ctx, req.Header())
	res, err := to.Link.HeldJobs.ReadJobConfig(ctx, req)
	if connect.CodeOf(err) == connect.CodeUnimplemented { // a runner of 0.7
		return nil
	}
	if err != nil {
		return to.Failure(ctx, err, Reads)
	}
	if !known && !res.Msg.GetHasWorkload() { // without its manifest, the job would get the inputs of its start
		e := problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "repeat the call when a runner that has it is up",
			"no connected runner has the workload %.64q", job.GetWorkloadId())
		e.Field = "workloadId"
		return e.Retry()
	}
	l.body.JobConfig = res.Msg.Config
	l.body.JobInputs = res.Msg.GetInputs()
	return nil
}

// sendHeldJob is send for a job that has waited. A runner of 0.7 reads the config itself.
func (l launch) sendHeldJob(ctx context.Context, to Target) error {
	req := connect.NewRequest(&skerryv1.SubmitHeldJobRequest{Request: proto.CloneOf(l.body)})
	if err := to.prepare(ctx, req.Header(), req.Msg.GetRequest().GetJob()); err != nil {
		return err
	}
	_, err := to.Link.HeldJobs.SubmitHeldJob(ctx, req)
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		_, err = l.send(ctx, to, keyed)
		return err
	}
	if err != nil {
		return to.Failure(ctx, err, keyed)
	}
	return nil
}

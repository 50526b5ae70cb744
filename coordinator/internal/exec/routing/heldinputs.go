package routing

import (
	"context"
	"slices"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/state"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// holdInputs adds to a launch that will wait what a runner fixes when it accepts one: a command's skills, or a job's config and optional inputs.
func (x runnerExecutor) holdInputs(ctx context.Context, l launch, to Target, need *skerryv1.Held) error {
	if WhyOnlyKnown(ctx) != "" {
		return nil
	}
	if l.body.GetJob() != nil {
		return l.holdConfig(ctx, to, x.router.optionalInputs(need.GetWorkloadId()))
	}
	home, err := x.router.Reach(&raftlogv1.Workspace{Agent: to.Workspace.GetAgent(), Runner: state.HomeOf(to.Workspace)})
	if err != nil || home.skills == nil {
		return err
	}
	req := SkillRequest{Project: home.project, Artifact: l.options().GetSkillsArtifact()}
	if !resolvedByHome(need.GetSettings()) {
		l.body.Skills = &skerryv1.HeldSkills{}
		l.body.Skills.Skills, err = home.skills.Current(ctx, req)
		return err
	}
	// The home unpacks them now, so that the command has them even if their runners are down at its start.
	need.SkillSet, l.body.Skills, err = home.skills.Mount(ctx, home, req)
	return err
}

// optionalInputs returns the paths of a workload's optional inputs on any runner.
func (c *Router) optionalInputs(workload string) (paths []string) {
	for _, l := range c.Links.All() {
		paths = append(paths, fit.WorkloadOf(l.Inventory().Scheduling, workload).GetOptionalInputs()...)
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

func (l launch) holdConfig(ctx context.Context, to Target, optionalInputs []string) error {
	name := l.body.GetJob().GetConfigPath()
	if name == "" && len(optionalInputs) == 0 {
		return nil
	}
	req := connect.NewRequest(&skerryv1.ReadJobConfigRequest{ConfigPath: name, OptionalInputs: optionalInputs})
	to.address(ctx, req.Header())
	res, err := to.Link.HeldJobs.ReadJobConfig(ctx, req)
	if connect.CodeOf(err) == connect.CodeUnimplemented { // a runner of 0.7
		return nil
	}
	if err != nil {
		return to.Failure(ctx, err, Reads)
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

package rpc

import (
	"context"
	"net/http"

	"skerry.internal/envmgr"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// maxOutdated limits the instances that the result of a change names.
const maxOutdated = 20

// useLatestEnvironment moves a stopped instance to the head of its environment.
func useLatestEnvironment(ctx context.Context, s *submitter, h http.Header, x *instances.Instance) error {
	spec := x.Status().GetSpec()
	if spec.GetEnvironmentId() == "" {
		return problem.Invalid("latestEnvironment", "omit it, or start another instance with an environment", "the instance has no environment")
	}
	env, rev, err := s.environmentHead(ctx, h, "latestEnvironment", spec.GetEnvironmentId())
	if err != nil {
		return err
	}
	l := execution.Launch{Env: spec.GetEnv()}
	giveEnvironment(env, rev, &l)
	return x.Apply(ctx, instancestate.UseRevision{Revision: l.Environment, Env: l.Env})
}

// outdatedInstances lists an agent's instances that mount another revision than the head. all may be nil.
func outdatedInstances(all *instances.Manager, agent string, env envmgr.Environment) (ids []string) {
	if all == nil {
		return nil
	}
	for _, x := range all.List(func(in *skerryv1.Instance) bool {
		return in.GetAgent() == agent && in.GetSpec().GetEnvironmentId() == env.ID && in.GetState() != skerryv1.InstanceFailed
	}) {
		if r := x.Record(); r.Launch.Environment != env.Head && len(ids) < maxOutdated {
			ids = append(ids, r.Status.GetId())
		}
	}
	return ids
}

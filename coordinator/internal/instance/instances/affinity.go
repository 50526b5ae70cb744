package instances

import (
	"context"
	"fmt"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// affinity ties a start to the runner of its group, of its named volumes, or of the instance that it joins.
type affinity struct {
	// runner is "" if any will do.
	runner string
	// founds says that the start makes a new group or volume, whose other starts wait until release.
	founds  bool
	release func()
	// begun says that the group or the instance to join exists.
	begun bool
	// stored are the volumes that must first come from storage runners.
	stored []*storedVolume
	// what is on that runner, and other is the way to another one. Both are for errors.
	what, other string
}

// affinityOf returns an affinity that the caller releases. Every start claims its group first, and then
// its volumes by name, so that no two wait for each other.
func (s *Starter) affinityOf(ctx context.Context, spec *skerryv1.InstanceSpec) (affinity, error) {
	a, err := s.networkAffinity(ctx, spec)
	if err != nil {
		return a, err
	}
	for _, name := range instancerecord.NamedVolumes(spec) {
		if a, err = s.withVolume(ctx, a, name); err != nil {
			a.release()
			return a, err
		}
	}
	return a, nil
}

// withVolume returns an affinity that the caller releases, even with an error.
func (s *Starter) withVolume(ctx context.Context, a affinity, name string) (affinity, error) {
	if len(name) > maxAnchorName {
		return a, problem.Limit("spec.mounts", fmt.Sprintf("%d bytes in a volume's name", maxAnchorName), "use a shorter name")
	}
	runner, release, err := s.volumes.claim(ctx, s.Lister, volumeKind{}, agentKey{auth.Caller(ctx).Subject, name})
	if err != nil {
		return a, err
	}
	earlier, what := a.release, volumeKind{}.content(name)
	a.release = func() {
		release()
		earlier()
	}
	switch {
	case runner == "":
		a.founds = true
		return a, s.admitVolume(ctx, name)
	case s.Store.Read().Runner(runner).GetStorageOnly():
		v := &storedVolume{agentKey: agentKey{auth.Caller(ctx).Subject, name}, storage: runner}
		a.founds, a.stored = true, append(a.stored, v)
		return a, v.check(ctx, s.Router)
	case s.Store.Read().Pilot(runner).GetReason() != "":
		return a, problem.New(connect.CodeUnavailable, problem.WaitingForPilot, "repeat the call later", "the instance waits until a pilot that is ending has handed %s over", what).Retry()
	case a.runner == "", a.runner == runner:
		a.runner, a.what, a.other = runner, what, "use a new volume"
	default:
		e := problem.New(connect.CodeFailedPrecondition, problem.NoRunner, fmt.Sprintf("%s on runner %q, or mount another volume", a.other, runner),
			"%s is on runner %q, but %s is on runner %q", what, runner, a.what, a.runner)
		e.Field = "spec.mounts"
		return a, e
	}
	return a, nil
}

func (s *Starter) networkAffinity(ctx context.Context, spec *skerryv1.InstanceSpec) (affinity, error) {
	switch name := spec.GetGroup(); {
	case spec.GetJoin() != "":
		to, err := s.Router.Route(ctx, "spec.join", spec.GetJoin())
		if err != nil {
			return affinity{}, err
		}
		return affinity{runner: to.Link.Name, begun: true, release: func() {}, what: "the instance to join", other: "join another instance"}, nil
	case name != "":
		runner, release, err := s.groups.claim(ctx, s.Lister, groupKind{}, agentKey{auth.Caller(ctx).Subject, name})
		return affinity{runner: runner, founds: runner == "", begun: runner != "", release: release, what: fmt.Sprintf("group %.64q", name), other: "start all members in a new group"}, err
	}
	return affinity{release: func() {}}, nil
}

// check returns an error if the token, or the runner or pool that a request names, excludes the runner.
func (a affinity) check(view state.Reader, caller auth.Identity, named string) error {
	pilot := view.Pilot(a.runner)
	switch {
	case a.runner == "":
		return nil
	case !caller.Allows(a.runner):
		return problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "use another token, or "+a.other, "%s is on a runner that the token does not allow", a.what)
	case named == "", named == a.runner, pilot != nil && (named == pilot.GetPool() || view.Runner(named).GetStorageOnly()):
		return nil
	}
	return problem.Invalid("runner", "omit it, or "+a.other, "%s is on runner %q", a.what, a.runner)
}

// checkMounts takes the runner of the workspace or the environment.
func (a affinity) checkMounts(runner string) error {
	if a.runner == "" || a.runner == runner {
		return nil
	}
	return problem.New(connect.CodeFailedPrecondition, problem.NoRunner, a.other+", and start the instance with the mount first",
		"%s is on runner %q, but the workspace or environment to mount is on runner %q", a.what, a.runner, runner)
}

// explain says why no other runner was tried.
func (a affinity) explain(err error) error {
	if a.runner == "" || err == nil {
		return err
	}
	e := copyOf(err)
	switch {
	case e.Reason == problem.RunnerUnreachable, e.Reason == problem.LimitExceeded && e.Retryable:
		e.Remedy = "retry later, or " + a.other
	case e.Reason == problem.RunnerDraining, e.Reason == problem.RunnerCordoned, e.Reason == problem.NoRunner:
		e.Remedy = a.other
	default:
		return err
	}
	e.Message = fmt.Sprintf("%s is on runner %q: %s", a.what, a.runner, strings.TrimSuffix(e.Message, "; "+problem.Of(err).GetRemedy()))
	return e
}

package routing

import (
	"context"
	"errors"
	"strings"

	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/exec/defaults"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// refuseHeld returns the error that a command would get if it went straight to its runner.
// A command that only the visited runner refuses gets none, because it can wait for the return.
func (x runnerExecutor) refuseHeld(ctx context.Context, l launch, to Target, path Admission) error {
	home, err := x.router.Reach(&raftlogv1.Workspace{Agent: to.Workspace.GetAgent(), Runner: state.HomeOf(to.Workspace)})
	if err != nil {
		return err
	}
	needed := []Target{home}
	if l.joins == to.Link.Name { // a join can run nowhere else
		needed = append(needed, to)
	}
	for _, at := range needed {
		end, err := x.router.beginStart(&at, false)
		if err != nil {
			return err
		}
		end()
	}
	if WhyOnlyKnown(ctx) != "" {
		return nil
	}
	if path.MayReturn && l.options().GetJoin() != "" { // nothing of the workspace runs at home, so a return would not help
		path.Checkable = true
		path.MayReturn = false
	}
	if path.Checkable {
		if path.CheckWith != nil { // a runner applies terms in its own name without comparing them
			to.terms = &skerryv1.HomeTerms{Runner: to.Link.Name, Settings: path.CheckWith}
		}
		refusal := x.check(ctx, l, to)
		if refusal == nil || !path.MayReturn || FollowsWorkspace(refusal) || needsRepair(refusal) {
			return refusal
		}
	}
	if to.Workspace.GetVisitHome() != "" && to.Workspace.GetRestore() == nil { // on a full disk, the check above is left out or fails for another reason
		to.OnlyChecks = true
		if refusal := l.checkAt(ctx, to); needsRepair(refusal) {
			return refusal
		}
	}
	if !path.MayReturn {
		return nil
	}
	// This target has no workspace, so the home checks only what its configuration decides.
	refusal := x.check(ctx, l, home)
	if p := problem.Of(refusal); p.GetReason() == problem.InvalidArgument && p.GetField() == "" {
		return nil // a runner of 0.7 has missed the workspace
	}
	return refusal
}

// needsRepair reports whether a refusal is for files that cannot be committed. A visitor cannot return until they are.
func needsRepair(refusal error) bool {
	return problem.Of(refusal).GetReason() == problem.WorkspaceNeedsRepair
}

// HomePullError is the failure of the pull that a home makes for a visiting command.
type HomePullError struct{ Err error }

func (e HomePullError) Error() string { return e.Err.Error() }
func (e HomePullError) Unwrap() error { return e.Err }

// FollowsWorkspace reports whether a refusal is caused by a workspace's files or environments, or by its home's pull,
// so that every runner would repeat it.
func FollowsWorkspace(refusal error) bool {
	if _, atHome := errors.AsType[HomePullError](refusal); atHome {
		return true
	}
	p := problem.Of(refusal)
	field := strings.TrimPrefix(p.GetField(), "options.")
	aboutContent := field == "environmentId" || strings.HasPrefix(field, "configPath") || strings.HasPrefix(field, "inputs/")
	aboutHost := p.GetReason() == problem.Unsupported || p.GetRetryable()
	return aboutContent && !aboutHost
}

// check is checkAt, after the runner has got the launch's image.
func (x runnerExecutor) check(ctx context.Context, l launch, to Target) error {
	to.OnlyChecks = true
	if image := l.options().GetImage(); image != "" {
		if err := x.router.Images(ctx, to, image); err != nil {
			return err
		}
	}
	return l.checkAt(ctx, to)
}

// checkAt returns the error for which a runner would refuse a launch. It starts nothing.
func (l launch) checkAt(ctx context.Context, to Target) error {
	l.body = proto.CloneOf(l.body)
	if opts := l.options(); opts != nil {
		to.defaulted = defaults.Apply(auth.Caller(ctx).Agent, opts)
		opts.IdempotencyKey = ""
		if l.body.GetCommand() != nil {
			opts.ShellMode = "" // it has no shell
		}
	} else {
		l.body.GetJob().IdempotencyKey = ""
	}
	_, err := knownAt(to, func(at Target) (*started, error) { return l.send(ctx, at, Reads) }) // without a key, it only checks
	return err
}

// checkJoinedEnvironment refuses a shared environment of the home to a command that joins an execution on a visit.
func (x runnerExecutor) checkJoinedEnvironment(ctx context.Context, l launch, ws *raftlogv1.Workspace) error {
	base, _, err := x.router.environments().baseOf(ctx, ws, *l.environment())
	if err != nil || base == "" {
		return err
	}
	return problem.Invalid("options.environmentId", "omit it, or omit join to wait for the end of the visit",
		"stays on runner %q, but the joined execution is visiting runner %q", base, l.joins)
}

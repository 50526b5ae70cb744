package instancestate

import (
	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// UseRevision gives a stopped instance another revision of its environment, for its next run.
type UseRevision struct {
	Revision string
	// Env replaces the variables of its sandbox.
	Env map[string]string
}

func (e UseRevision) apply(t *transition) error {
	switch {
	case t.Launch.Environment == e.Revision:
		return nil
	case t.Status.Spec.Ephemeral:
		return problem.Invalid("latestEnvironment", "copy its files out, and start another instance", "the instance is ephemeral, so a restart would delete it")
	case t.Live():
		refusal := problem.New(connect.CodeFailedPrecondition, problem.InstanceOutdated, "stop the instance, and repeat the call", "the instance runs with another revision of its environment")
		refusal.Field = "latestEnvironment"
		return refusal
	case t.Deleting || !t.Is(skerryv1.InstanceStopped):
		return t.NotRunning()
	}
	t.Launch.Environment, t.Launch.Env = e.Revision, e.Env
	t.do(Save)
	return nil
}

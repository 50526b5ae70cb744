package instances

import (
	"errors"
	"slices"
	"strings"
	"sync"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/supervised"
)

// causeJoined is that of an instance that stops with the one that it joins.
const causeJoined = "joined"

// joinTarget returns the running instance that another joins. It needs mu.
func (m *Manager) joinTarget(status *skerryv1.Instance) (*Instance, error) {
	var e *problem.Error
	switch target := m.byID[status.Spec.Join]; {
	case target == nil || target.Deleting || target.agent != status.Agent:
		e = problem.New(connect.CodeFailedPrecondition, problem.InstanceNotRunning, "start a new instance that joins another; a snapshot keeps an instance's files",
			"instance %s was deleted or has left the runner", status.Spec.Join)
	case target.status.State != skerryv1.InstanceRunning || target.run.stopping():
		e = target.notRunning()
	default:
		return target, nil
	}
	e.Field = "spec.join"
	return nil, e
}

// shareAddress is assignAddress for an instance that joins another.
func (m *Manager) shareAddress(r *record, status *skerryv1.Instance) error {
	target, err := m.joinTarget(status)
	if err != nil {
		return err
	}
	box, theirs := r.Launch.Instance.Sandbox, target.Launch.Instance.Sandbox
	box.Hostname, box.Member, box.Hosts = theirs.Hostname, theirs.Member, slices.Concat(box.Hosts, theirs.Hosts)
	r.Group, status.Address = target.Group, target.status.Address
	return nil
}

// checkResume returns an error if a stopped instance would not get its network again.
func (s membership) checkResume() (err error) {
	x := s.instance
	status := x.Status()
	if status.Spec.Join == "" {
		return x.m.checkGroups(status.Spec)
	}
	x.update(func() { _, err = x.m.joinTarget(status) })
	if e, ok := errors.AsType[*problem.Error](err); ok { // a resume has no spec
		e.Field, e.Message = "", "instance "+x.id+" shares the network of another, and "+e.Message
		if strings.HasPrefix(e.Remedy, "resume") {
			e.Remedy = "resume " + status.Spec.Join + " first"
		}
	}
	return err
}

// stopJoined returns when no other instance is left in the network namespace of a run that has ended.
func (r *run) stopJoined(detail string) {
	x := r.instance
	own, _ := r.process.StopRequest()
	stop := supervised.Stop{Cause: causeJoined, Reason: "the instance that it joins has stopped: " + detail, Kill: own.Kill}
	var stops sync.WaitGroup
	for _, joined := range x.m.where(func(other *Instance) bool { return other.status.Spec.Join == x.id }) {
		stops.Go(func() { _ = joined.awaitEnd(x.m.ctx, joined.requestStop(stop)) }) // it fails only if the Manager closes
	}
	stops.Wait()
}

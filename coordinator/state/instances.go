package state

import (
	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// MovesInstances reports whether the cluster can record moved instances and the holdings of runners.
func (r Reader) MovesInstances() bool { return r.ActiveVersion() >= movedInstanceVersion }

// InstanceRunner returns the runner that serves an instance: the one that it has moved to, or
// else the one in its id. It returns nil for a malformed id and for a runner that was removed.
func (r Reader) InstanceRunner(text string) *raftlogv1.Runner {
	id, err := ids.Parse(ids.Instance, text)
	if err != nil {
		return nil
	}
	if moved := first[raftlogv1.MovedInstance](r.txn, tableMovedInstances, indexID, text); moved != nil {
		return r.RunnerByNumber(moved.GetRunner())
	}
	return r.RunnerByNumber(id.Runner())
}

// MovedInstances lists the instances that have moved, by id.
func (r Reader) MovedInstances() []*raftlogv1.MovedInstance {
	return all[raftlogv1.MovedInstance](r.txn, tableMovedInstances, indexID)
}

func (p processor) moveInstance(_ *raftlogv1.Command, op *raftlogv1.MovedInstance) *raftlogv1.Answer {
	if _, err := ids.Parse(ids.Instance, op.GetId()); err != nil {
		return refuse(problem.InvalidArgument, "id", "%.64q is not the id of an instance", op.GetId())
	}
	if op.GetRunner() == 0 {
		if old := first[raftlogv1.MovedInstance](p.txn, tableMovedInstances, indexID, op.GetId()); old != nil {
			p.remove(tableMovedInstances, old)
		}
		return counted(0)
	}
	if p.RunnerByNumber(op.GetRunner()) == nil {
		return refuse(problem.NoRunner, "runner", "no runner has the number %d", op.GetRunner())
	}
	p.put(tableMovedInstances, proto.CloneOf(op))
	return counted(1)
}

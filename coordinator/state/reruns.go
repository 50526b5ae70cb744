package state

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

// keptRefusals limits the refused reruns in an agent's record.
const keptRefusals = 200

// RerunsChains reports whether all coordinators know reruns from the sources.
func (r Reader) RerunsChains() bool { return r.ActiveVersion() >= chainVersion }

func (p processor) advanceRerun(_ *raftlogv1.Command, op *raftlogv1.AdvanceRerun) *raftlogv1.Answer {
	agent := proto.CloneOf(p.Agent(op.GetAgent()))
	if agent.GetRerun() == nil {
		return refuse(problem.NotFound, "agent", "no rerun %q", op.GetAgent())
	}
	agent.Rerun.Progress = op.GetProgress()
	p.put(tableAgents, agent)
	return counted(1)
}

// StoresRerunStarts reports whether all coordinators know Rerun.start and RefusedRerun.
func (r Reader) StoresRerunStarts() bool { return r.ActiveVersion() >= rerunStartVersion }

func (p processor) settleRerun(_ *raftlogv1.Command, op *raftlogv1.SettleRerun) *raftlogv1.Answer {
	child := proto.CloneOf(p.Agent(op.GetAgent()))
	want := child.GetRerun()
	if len(want.GetStart()) == 0 {
		return counted(0)
	}
	want.Start = nil
	p.put(tableAgents, child)
	parent := proto.CloneOf(p.Agent(child.GetParent()))
	if op.GetRefusal() == "" || parent == nil {
		return counted(1)
	}
	refused := append(parent.GetRefusedReruns(), &raftlogv1.RefusedRerun{Id: child.GetName(), Runner: child.GetDefaultRunner(), Refusal: op.GetRefusal(),
		Rerun: &raftlogv1.Rerun{VersionId: want.GetVersionId(), Path: want.GetPath(), Digest: want.GetDigest()}})
	parent.RefusedReruns = refused[max(len(refused)-keptRefusals, 0):]
	p.put(tableAgents, parent)
	return counted(1)
}

func (p processor) forgetRerun(_ *raftlogv1.Command, op *raftlogv1.ForgetRerun) *raftlogv1.Answer {
	parent := proto.CloneOf(p.Agent(op.GetParent()))
	if parent == nil {
		return counted(0)
	}
	parent.RefusedReruns = slices.DeleteFunc(parent.GetRefusedReruns(), func(r *raftlogv1.RefusedRerun) bool { return r.GetId() == op.GetId() })
	p.put(tableAgents, parent)
	return counted(1)
}

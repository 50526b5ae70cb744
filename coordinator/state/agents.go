package state

import (
	"maps"

	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func (p processor) setAgentDefaults(_ *raftlogv1.Command, op *raftlogv1.SetAgentDefaults) *raftlogv1.Answer {
	agent := proto.CloneOf(p.Agent(op.GetAgent()))
	if agent == nil {
		return refuse(problem.NotFound, "agent", "no agent %q", op.GetAgent())
	}
	agent.Defaults = op.GetDefaults()
	p.put(tableAgents, agent)
	return counted(1)
}

// forkAgent creates an agent, its token and a workspace that awaits its restore,
// or none of them.
func (p processor) forkAgent(cmd *raftlogv1.Command, op *raftlogv1.ForkAgent) *raftlogv1.Answer {
	name, ws := op.GetMint().GetToken().GetSubject(), proto.CloneOf(op.GetWorkspace())
	switch runner := p.Runner(ws.GetRunner()); {
	case p.Agent(name) != nil:
		return refuse(problem.AlreadyExists, "name", "agent %q already exists", name)
	case ws.GetId() == "" || p.Workspace(ws.GetId()) != nil || op.GetMint().GetToken().GetRole() != skerryv1.RoleAgent:
		return refuse(problem.InvalidArgument, "workspace", "a fork needs a new workspace id and an agent token")
	case runner == nil || p.Pilot(ws.GetRunner()) != nil:
		return refuse(problem.NoRunner, "runner", "no runner %q", ws.GetRunner())
	case p.Erasing(name, ws.GetRunner()):
		return stillErasing("runner", ws.GetRunner())
	case runner.GetSchedule() != "":
		return refuse(problem.RunnerCordoned, "runner", "runner %q is %s and takes no new workspaces", runner.GetName(), runner.GetSchedule())
	}
	answer := p.mintToken(cmd, op.GetMint())
	if answer.GetFailure() != nil {
		return answer
	}
	agent := proto.CloneOf(p.Agent(name))
	agent.DefaultRunner, agent.Defaults = ws.GetRunner(), p.Agent(agent.GetParent()).GetDefaults()
	agent.EnvironmentCopies = maps.Clone(op.GetEnvironmentCopies())
	if op.GetRerun() != nil {
		agent.Rerun, agent.Defaults = proto.CloneOf(op.GetRerun()), nil
	}
	p.put(tableAgents, agent)
	ws.Agent, ws.Epoch, ws.Created = name, 1, cmd.GetTime()
	ws.Head = &raftlogv1.Head{WorkspaceId: ws.GetId(), Epoch: 1, State: skerryv1.WorkspaceRestoring}
	p.setHome(ws)
	p.put(tableWorkspaces, ws)
	p.changes.mark(tableBranches) // wakes the task that restores workspaces
	return answer
}

package pools

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func poolOf(name string, projects ...string) *skerryv1.PoolSpec {
	return &skerryv1.PoolSpec{Name: name, Slots: 2, MaxPilots: 2, MaxNodes: 2, Projects: projects}
}

func memberOf(t *testing.T, s *devtest.PoolSite, agent, project string) devtest.Machines {
	t.Helper()
	tokens := rpc.NewTokenServiceClient(s.Machines(t, s.Ready.Token).HTTP())
	return s.Machines(t, devtest.Succeed(t, tokens.CreateToken, &skerryv1.CreateTokenRequest{Subject: agent, Project: project}).Secret)
}

// refusedEverywhere tries each kind of work with each name for its runner.
func refusedEverywhere(t *testing.T, m devtest.Machines, runners ...string) {
	t.Helper()
	const denied, text = problem.PermissionDenied, "pool bio is not open to project"
	for _, runner := range runners {
		devtest.Refuse(t, m.API().StartInstance, &skerryv1.StartInstanceRequest{Runner: runner}, denied, text)
		if runner == "bio" {
			devtest.Refuse(t, rpc.NewInstancePlacementServiceClient(m.HTTP()).AwaitPilot, &skerryv1.AwaitPilotRequest{Runner: runner}, denied, text)
			continue
		}
		for _, o := range []*skerryv1.RunOptions{{Runner: runner}, {Runner: runner, Nodes: 2, Network: "fabric"}} {
			devtest.Refuse(t, m.Client().Executions.RunShell, &skerryv1.RunShellRequest{Command: "true", Options: o}, denied, text)
		}
		devtest.Refuse(t, m.API().StartInstance, &skerryv1.StartInstanceRequest{Runner: runner, Spec: &skerryv1.InstanceSpec{Workspace: true}}, denied, text)
		devtest.Refuse(t, rpc.NewEnvironmentServiceClient(m.HTTP()).CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Runner: runner, Name: "e", Language: "python"}, denied, text)
		if strings.Contains(runner, "-pilot-") {
			devtest.Refuse(t, rpc.NewImageServiceClient(m.HTTP()).PullImage, &skerryv1.PullImageRequest{Runner: runner, Reference: "registry.invalid/app:1"}, denied, text)
		}
	}
}

func TestPoolServesOnlyItsProjects(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, poolOf("bio", "bio"))
	bea, phil := memberOf(t, s, "bea", "bio"), memberOf(t, s, "phil", "phys")
	refusedEverywhere(t, phil, "", "store", "bio")
	dir := t.TempDir()
	devtest.WriteFile(t, dir+"/Dockerfile", "FROM scratch\nCOPY Dockerfile /\n")
	s.Refuses("not open to project", "image", "build", "--token", phil.Token, "-t", "app:1", dir)
	s.AwaitDemand("bio", 0, 0)
	pilot := s.Pilot("bio", "")
	bea.Client().Prints(t, &skerryv1.RunOptions{}, "echo kept | tee file", "kept\n")
	stopped := bea.Start(&skerryv1.InstanceSpec{})
	stopped.Halt()
	refusedEverywhere(t, phil, "", "store", "bio", pilot)

	// An idle pilot of another project's pool takes nothing, and a closed pool keeps nothing waiting.
	s.Update(&skerryv1.UpdatePoolRequest{Spec: poolOf("phys", "phys")})
	queued := phil.Client().Start(t, "true", &skerryv1.RunOptions{Background: true, Runner: pilot})
	s.AwaitDemand("phys", 1, 1)
	s.Refuses("not open to", "workspace", "reassign", queued.Workspace, "--to", pilot)
	s.Update(&skerryv1.UpdatePoolRequest{Spec: poolOf("phys", "chem")})
	if e := phil.Client().Wait(t, queued.Id); e.Verdict.GetReason() != problem.PermissionDenied {
		t.Errorf("after its pool was closed: %v", e)
	}
	s.AwaitDemand("phys", 0, 0)

	// A workspace that is on the pilot gives no right to it.
	s.Update(&skerryv1.UpdatePoolRequest{Spec: poolOf("bio", "chem")})
	refusedEverywhere(t, bea, "", "store", "bio", pilot)
	devtest.Refuse(t, bea.API().ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: stopped.ID}, problem.PermissionDenied, "not open")
	devtest.Refuse(t, s.Pools.UpdatePool, &skerryv1.UpdatePoolRequest{Spec: poolOf("phys")}, problem.InvalidArgument, "upgrade the provisioner")
	s.Update(&skerryv1.UpdatePoolRequest{Spec: poolOf("phys"), MayClearProjects: true})
	other := s.Pilot("phys", "")
	if e := bea.Client().Prints(t, &skerryv1.RunOptions{}, "cat file", "kept\n"); e.Runner != other {
		t.Errorf("ran on %s, want %s", e.Runner, other)
	}
}

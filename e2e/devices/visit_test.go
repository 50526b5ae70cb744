package devices

import (
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAWorkspaceVisitsTheRunnerWithChips_I3_I6(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, "chip: big"))
	ann, bob := s.agentOn("ann", "r1"), s.agentOn("bob", "r2")
	keyed := &skerryv1.RunOptions{Npu: 1, IdempotencyKey: "once"}
	first := ann.Start(t, "cat mine; echo ran >> log", keyed)
	s.wantRun(ann, first, "r2", "ann\n")
	s.wantRun(bob, bob.Start(t, "cat mine", onChips(1)), "r2", "bob\n")
	ann.Write(t, "during", "written on the visit\n")
	if ws := s.workspace(ann); ws.Runner != "r1" {
		t.Errorf("a visit changed the name that selects the workspace: %v", ws)
	}

	// Naming the home runs there, with the same files. Naming the other runner gives a separate workspace.
	s.wantRun(ann, ann.On(t, "r1", "cat log during"), "r1", "ran\nwritten on the visit\n")
	s.wantRun(ann, ann.Start(t, "cat mine", &skerryv1.RunOptions{RunnerSelector: []string{"chip=big"}}), "r2", "ann\n")
	s.wantRun(ann, ann.On(t, "r2", "ls"), "r2", "")

	// The home has the record and the key, also without the visited runner.
	s.awaitHome(ann)
	s.Crash("r2")
	s.wantRun(ann, first, "r2", "ann\n")
	if again := ann.Start(t, "cat mine; echo ran >> log", keyed); again.Id != first.Id {
		t.Errorf("the key started %s after %s", again.Id, first.Id)
	}
	s.wantRun(ann, ann.Start(t, "cat log", &skerryv1.RunOptions{IdempotencyKey: "new"}), "r1", "ran\n")
	if branches := devtest.Succeed(t, ann.Workspaces.ListBranches, &skerryv1.ListBranchesRequest{}).Branches; len(branches) > 0 {
		t.Errorf("visits left branches: %v", branches)
	}
}

func TestACommandTakesTheFirstFreeRunner(t *testing.T) {
	s := newSite(t, "", chips(1, ""), chips(1, ""))
	ann := s.agentOn("ann", "r1")
	free1 := s.hold("r1", 1)
	s.wantRun(ann, ann.Start(t, "cat mine", onChips(1)), "r2", "ann\n")
	s.awaitHome(ann)

	free2 := s.hold("r2", 1)
	first := ann.Start(t, "echo 1 >> order", onChips(1))
	second := ann.Start(t, "echo 2 >> order; cat order", devtest.Background())
	if e := s.awaitReason(ann, first.Id, "devices on r1 or r2"); e.Wants != "1 chip" {
		t.Errorf("wants %q", e.Wants)
	}
	s.Eventually("it is first in the queue", func() bool { return ann.Get(t, first.Id).WaitPosition == 1 })
	s.awaitReason(ann, second.Id, first.Id)
	if queued := ann.Listed(t, &skerryv1.ListExecutionsRequest{State: skerryv1.StateQueued}); !slices.Equal(queued, []string{second.Id, first.Id}) {
		t.Errorf("queued: %v", queued)
	}
	devtest.Refuse(t, ann.Executions.RunShell, &skerryv1.RunShellRequest{Command: "true", Options: &skerryv1.RunOptions{Npu: 1, TimeoutS: 1 << 30}}, problem.LimitExceeded, "timeoutS")

	// The queue survives the leader, and a write waits behind it.
	s.Head.Kill()
	s.Head.Start()
	s.Up("r1")
	s.Up("r2")
	written := make(chan error, 1)
	go func() {
		written <- devtest.CallErr(ann.Files.WriteFile, &skerryv1.WriteFileRequest{Path: "order", Content: &skerryv1.WriteFileRequest_Text{Text: "3\n"}, IfExists: "append"})
	}()
	s.awaitReason(ann, first.Id, "devices on r1 or r2")
	free2()
	s.wantRun(ann, first, "r2", "")
	s.wantRun(ann, second, "r1", "1\n2\n")
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	s.awaitHome(ann)

	// The home starts a command that it holds, if it is free first.
	s.hold("r2", 1)
	last := ann.Start(t, "cat order", onChips(1))
	cancelled := ann.Start(t, "echo never", onChips(1))
	s.awaitReason(ann, last.Id, "devices on")
	s.Cancel(ann.Client, cancelled.Id)
	free1()
	s.wantRun(ann, last, "r1", "1\n2\n3\n")
	s.awaitState(ann, cancelled.Id, skerryv1.StateCancelled)
}

func TestASelectorHoldsForEveryCommand(t *testing.T) {
	for name, key := range map[string]string{"visits": "", "no visits": "scheduler: {visits: off}\n"} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, key, chips(1, "chip: 310p"), chips(1, "chip: 910b"))
			ann := s.agentOn("ann", "r1")
			run := func(runner, selector string) *skerryv1.RunShellRequest {
				return &skerryv1.RunShellRequest{Command: "cat mine", Options: &skerryv1.RunOptions{Runner: runner, RunnerSelector: []string{selector}}}
			}
			devtest.Refuse(t, ann.Executions.RunShell, run("", "chip=950"), problem.NoRunner, `its chip is "310p"`)
			devtest.Refuse(t, ann.Executions.RunShell, run("r1", "chip=910b"), problem.NoRunner, "the call names that runner")
			s.wantRun(ann, devtest.Succeed(t, ann.Executions.RunShell, run("", "chip=310p")).Execution, "r1", "ann\n")
			if key != "" {
				devtest.Refuse(t, ann.Executions.RunShell, run("", "chip=910b"), problem.NoRunner, "scheduler.visits")
				return
			}
			s.wantRun(ann, devtest.Succeed(t, ann.Executions.RunShell, run("", "chip=910b")).Execution, "r2", "ann\n")
			s.wantRun(ann, devtest.Succeed(t, ann.Executions.RunShell, run("", "chip=310p")).Execution, "r1", "ann\n")
		})
	}
}

func TestWhatCannotFollowKeepsAWorkspaceAtHome(t *testing.T) {
	s := newSite(t, "scheduler: {max_visit_size: 1MiB, interchangeable_by: [os]}\n", chips(1, "os: a"), chips(1, "os: a"), chips(1, "os: b"))
	release := s.hold("r1", 1)
	var agents []*devtest.Mover
	var waiting []*skerryv1.Execution
	stays := func(m *devtest.Mover, o *skerryv1.RunOptions, why string) {
		t.Helper()
		e := m.Start(t, "true", o)
		s.awaitReason(m, e.Id, why)
		agents, waiting = append(agents, m), append(waiting, e)
	}
	stays(s.agentOn("named", "r1"), &skerryv1.RunOptions{Npu: 1, Background: true, Runner: "r1"}, "the call names that runner")
	stays(s.agentOn("home", "r1"), &skerryv1.RunOptions{Npu: 1, Background: true, PersistentHome: new(true)}, "persistent home")

	large := s.agentOn("large", "r1")
	large.Sh(t, "head -c 2000000 /dev/zero > big")
	s.Eventually("the leader knows the size", func() bool {
		all := devtest.Succeed(t, s.CA.Workspaces.ListWorkspaces, &skerryv1.ListWorkspacesRequest{All: true, Agent: "large"})
		return all.Workspaces[0].GetUsage().GetBytes() > 1<<20
	})
	stays(large, onChips(1), "scheduler.max_visit_size")

	two := s.agentOn("two", "r1")
	two.On(t, "r2", "true")
	stays(two, onChips(1), "cannot visit r2: the agent has another workspace there")

	busy := s.agentOn("busy", "r1")
	s.awaitState(busy, busy.Start(t, "sleep 600", &skerryv1.RunOptions{Concurrent: new(true), Background: true}).Id, skerryv1.StateRunning)
	stays(busy, onChips(1), "other work is running in its workspace")

	release()
	for i, e := range waiting {
		s.wantRun(agents[i], e, "r1", "")
	}
}

func TestAForkVisitsUnlessItWasPlaced(t *testing.T) {
	s := newSite(t, "", chips(1, ""), chips(1, ""))
	parent, secret := s.Agent("parent")
	(&devtest.Mover{Client: parent}).On(t, "r1", "echo parent > mine") // a fork does not wait for running commands
	s.hold("r1", 1)
	placed, _ := s.Fork(secret, &skerryv1.ForkAgentRequest{Name: "placed", Runner: "r1"})
	s.awaitReason(&devtest.Mover{Client: placed}, placed.Start(t, "true", onChips(1)).Id, "its fork was placed on that runner")

	free, _ := s.Fork(secret, &skerryv1.ForkAgentRequest{Name: "free"})
	e := free.Start(t, "cat mine -", &skerryv1.RunOptions{Npu: 1, Background: true, Interactive: &skerryv1.Interactive{Stdin: true}})
	devtest.Succeed(t, free.Executions.WriteInput, &skerryv1.WriteInputRequest{ExecutionId: e.Id, Data: []byte("typed\n"), Close: true})
	s.wantRun(&devtest.Mover{Client: free}, e, "r2", "parent\ntyped\n")
}

func TestAVisitSurvivesCrashesAndEndsWithADrain_I2_I11(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann := s.agentOn("ann", "r1")
	e := ann.Start(t, "echo begun >> log; until [ -e go ]; do sleep 0.1; done; cat log", onChips(1))
	s.awaitState(ann, e.Id, skerryv1.StateRunning)
	next := ann.Start(t, "cat log", onChips(1))
	s.RestartAfter("r1", "true")
	s.RestartAfter("r2", "true")
	s.wantRun(ann, ann.Start(t, "touch go", devtest.Beside()), "r2", "")
	s.wantRun(ann, e, "r2", "begun\n")
	s.wantRun(ann, next, "r2", "begun\n")

	drained := devtest.Succeed(t, s.CA.Runners.DrainRunner, &skerryv1.DrainRunnerRequest{Runner: "r2", WaitMs: 30_000}).Runner
	if ws := s.workspace(ann); drained.Schedule != skerryv1.RunnerDrained || ws.Visiting != "" {
		t.Fatalf("the drain left %v on %v", ws, drained)
	}
	s.awaitHome(ann)
	s.Crash("r2")
	s.wantRun(ann, ann.Start(t, "cat log", nil), "r1", "begun\n")
	s.Eventually("the home lists each execution once", func() bool {
		return len(ann.Listed(t, &skerryv1.ListExecutionsRequest{})) == 5
	})
}

func TestEnvironmentsFollowAVisit(t *testing.T) {
	const offline = "environments: {offline: true}\n"
	s := newSite(t, "", chips(0, "")+offline, chips(1, "")+offline)
	mover := s.agentOn("ann", "r1")
	ann := s.Keeper("ann")
	env := ann.MakeEnvironment(t)
	ann.Wheel(env, "", "before", "1.0")
	there := &skerryv1.RunOptions{Npu: 1, EnvironmentId: "science"}
	s.wantRun(mover, ann.Start(t, "python -c 'import before'", there), "r2", "")

	// A change during the visit returns with the workspace.
	long := ann.Start(t, "sleep 600", &skerryv1.RunOptions{Npu: 1, Concurrent: new(true), Background: true})
	s.awaitState(mover, long.Id, skerryv1.StateRunning)
	ann.Wheel(env, "r1", "during", "1.0")
	s.Cancel(mover.Client, long.Id)
	const both = "python -c 'import before, during'"
	s.wantRun(mover, ann.Start(t, both, &skerryv1.RunOptions{Runner: "r1", EnvironmentId: "science"}), "r1", "")
	s.wantRun(mover, ann.Start(t, both, there), "r2", "")
	s.awaitHome(mover)
	s.wantRun(mover, ann.Start(t, both, &skerryv1.RunOptions{EnvironmentId: env}), "r1", "")
	if other := devtest.Succeed(t, ann.Env.ListEnvironments, &skerryv1.ListEnvironmentsRequest{Runner: "r2"}).Environments; slices.ContainsFunc(other, func(e *skerryv1.Environment) bool { return e.Id == env }) {
		t.Errorf("the visited runner still lists the environment: %v", other)
	}
}

func TestAKeyIsLookedUpOnAFormerRunnerWithoutChips_I3(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	ann := s.agentOn("ann", "r1")
	s.MustReassign(s.workspace(ann).Id, "r2", false)
	s.wantRun(ann, ann.Start(t, "cat mine", &skerryv1.RunOptions{Npu: 1, IdempotencyKey: "new"}), "r2", "ann\n")
}

func TestARefusalNamesTheSettingThatPreventsAVisit(t *testing.T) {
	s := newSite(t, "scheduler: {visits: off}\n", chips(0, ""), chips(1, ""))
	ann := s.agentOn("ann", "r1")
	_, err := ann.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true", Options: onChips(1)}))
	if problem.Of(err).GetReason() != problem.Unsupported || !strings.Contains(err.Error(), "scheduler.visits") {
		t.Errorf("got %v", err)
	}
}

func TestAnAdminsCancellationOfAWaitingCommandIsTheClustersFault(t *testing.T) {
	s := newSite(t, "", chips(0, ""), chips(1, ""))
	s.hold("r2", 1)
	ann := s.agentOn("ann", "r1")
	for cause, by := range map[string]*devtest.Client{"requested": ann.Client, "operator": s.CA} {
		e := ann.Start(t, "true", onChips(1))
		s.awaitReason(ann, e.Id, "devices on r2")
		s.Cancel(by, e.Id)
		if got := ann.Wait(t, e.Id).GetVerdict(); got.GetCause() != cause {
			t.Errorf("want the cause %s, got %v", cause, got)
		}
	}
}

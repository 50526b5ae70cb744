package devices

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// site is a cluster whose runners have simulated chips.
type site struct {
	*devtest.Apart
	t *testing.T
}

// chips is the configuration of a runner with so many of them, and labels.
func chips(count int, labels string) string {
	if count == 0 {
		return "npu: {drivers: []}\nlabels: {" + labels + "}\n"
	}
	return fmt.Sprintf("npu: {drivers: [fake], fake: %d, reserve_after: 1s}\nlabels: {%s}\n", count, labels)
}

// newSite names its runners r1, r2 and so on.
func newSite(t *testing.T, coordinator string, runners ...string) site {
	t.Helper()
	s := site{devtest.NewApart(t, coordinator), t}
	s.More = map[string]string{}
	for i, config := range runners {
		name := fmt.Sprint("r", i+1)
		s.More[name] = config
		s.Node(name)
	}
	for name := range s.More {
		s.Up(name)
		s.awaitFree(name)
	}
	return s
}

func (s site) awaitFree(runner string) {
	s.t.Helper()
	s.Eventually("the chips of "+runner+" are free", func() bool {
		devices := s.RunnerNamed(runner).GetDevices()
		return !strings.Contains(s.More[runner], "fake") || len(devices) == 1 && devices[0].Count > 0 && devices[0].Free == devices[0].Count
	})
}

// agentOn returns an agent whose workspace is on a runner, and has the file "mine" with its name.
func (s site) agentOn(name, runner string) *devtest.Mover {
	s.t.Helper()
	m := s.Mover(name)
	m.On(s.t, runner, "echo "+name+" > mine")
	return m
}

// hold takes a runner's chips for another agent, until release.
func (s site) hold(runner string, count uint32) (release func()) {
	s.t.Helper()
	m := s.Mover("holder-" + runner + "-" + strings.ToLower(rand.Text()[:6]))
	e := m.Start(s.t, "sleep 600", &skerryv1.RunOptions{Runner: runner, Npu: count, Background: true, TimeoutS: 3600})
	s.awaitState(m, e.Id, skerryv1.StateRunning)
	return func() { s.Cancel(m.Client, e.Id) }
}

func (s site) awaitState(m *devtest.Mover, id, state string) *skerryv1.Execution {
	s.t.Helper()
	var e *skerryv1.Execution
	s.Eventually("the execution is "+state, func() bool {
		res, err := m.Executions.GetExecution(s.t.Context(), connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: id}))
		if err != nil {
			return false
		}
		e = res.Msg.Execution
		return e.State == state
	})
	return e
}

func (s site) awaitReason(m *devtest.Mover, id, text string) *skerryv1.Execution {
	s.t.Helper()
	var e *skerryv1.Execution
	defer func() { s.t.Logf("%s waits for: %s", id, e.GetWaitingFor()) }()
	s.Eventually("the execution waits for "+text, func() bool {
		e = m.Get(s.t, id)
		return strings.Contains(e.WaitingFor, text)
	})
	return e
}

func (s site) workspace(m *devtest.Mover) *skerryv1.Workspace {
	s.t.Helper()
	return devtest.Succeed(s.t, m.Workspaces.ListWorkspaces, &skerryv1.ListWorkspacesRequest{}).Workspaces[0]
}

func (s site) awaitHome(m *devtest.Mover) {
	s.t.Helper()
	s.Eventually("the workspace is at home", func() bool {
		ws := s.workspace(m)
		return ws.Visiting == "" && ws.State == skerryv1.WorkspaceReady
	})
}

// wantRun waits for an execution, and checks where it ran and what it printed.
func (s site) wantRun(m *devtest.Mover, e *skerryv1.Execution, runner, output string) {
	s.t.Helper()
	e = m.Wait(s.t, e.Id)
	if e.State != skerryv1.StateCompleted || e.Runner != runner || e.Stdout.GetText() != output {
		s.t.Fatalf("want %q on %s, got %v", output, runner, e)
	}
}

func onChips(count uint32) *skerryv1.RunOptions {
	return &skerryv1.RunOptions{Npu: count, Background: true}
}

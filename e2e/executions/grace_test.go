package executions

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// saving needs its worker after SIGTERM, and saves once it gets a line of input.
const saving = `cd /tmp && python3 -c '
import signal, subprocess, sys
worker = subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
print("up")
signal.sigwait([signal.SIGTERM])
print("term")
print("saved", worker.communicate(input())[0])
'; echo next step`

func TestGrace(t *testing.T) {
	t.Parallel()
	m := devtest.NewMachines(t, "{grace: 1ms, max_grace: 20m}", "--fake-npus", "1")
	c := m.Client()
	c.WantOptionError(t, &skerryv1.RunOptions{Grace: "21m"}, "options.grace", "max_grace")
	c.WantOptionError(t, &skerryv1.RunOptions{Grace: "soon"}, "options.grace", "such as 60s")
	x := m.Start(nil)
	c.WantOptionError(t, &skerryv1.RunOptions{Grace: "21m", Instance: x.ID}, "options.grace", "max_grace")

	start := func(o *skerryv1.RunOptions) string {
		o.Interactive = &skerryv1.Interactive{Stdin: true}
		e := c.Start(t, saving, o)
		if e.Command.GraceS != 1200 {
			t.Errorf("the record: %v", e.Command)
		}
		m.D.Eventually("it runs", func() bool { return c.Log(t, e.Id, "stdout") == "up\n" })
		return e.Id
	}
	signalled := func(id string) {
		m.D.Eventually("it has got SIGTERM", func() bool { return c.Log(t, id, "stdout") == "up\nterm\n" })
	}
	saves := func(id string) {
		t.Helper()
		signalled(id)
		devtest.Succeed(t, c.Executions.WriteInput, &skerryv1.WriteInputRequest{ExecutionId: id, Data: []byte("model\n")})
		e := c.Wait(t, id)
		if devtest.WantState(t, e, "cancelled", "cancelled"); e.Stdout.GetText() != "up\nterm\nsaved model\n" {
			t.Errorf("%v", e)
		}
	}
	cancel := func(id string) {
		devtest.Succeed(t, c.Executions.CancelExecution, &skerryv1.CancelExecutionRequest{ExecutionId: id, WaitMs: devtest.Millis(0)})
	}
	for _, o := range []*skerryv1.RunOptions{{}, {Instance: x.ID, KillOnExit: true}, {Instance: x.ID, Npu: 1}} {
		o.Grace = "20m"
		id := start(o)
		cancel(id)
		saves(id)
	}

	id := start(&skerryv1.RunOptions{Grace: "20m"})
	cancel(id)
	signalled(id)
	if out := m.D.CommandAs(m.Token, "exec", "cancel", "--kill", id); !strings.Contains(out, "cancelled") {
		t.Errorf("a kill in the grace time: %s", out)
	}

	// An instance stops after its commands.
	ids := []string{start(&skerryv1.RunOptions{Grace: "20m", Instance: x.ID}), start(&skerryv1.RunOptions{Grace: "20m", Instance: x.ID, Npu: 1})}
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		devtest.Succeed(t, m.API().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: x.ID})
	}()
	saves(ids[0])
	if in := x.Get(); in.State == skerryv1.InstanceStopped {
		t.Errorf("it has stopped before its command with a device: %v", in)
	}
	saves(ids[1])
	<-stopped
}

func TestGraceEndsBeforeAPilotsAllocation(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	ada := s.Mover("ada")
	endsIn := func(d time.Duration) string {
		return fmt.Sprintf("pilot: {expires: %q, handover: 30m}\n", time.Now().Add(d).Format(time.RFC3339))
	}
	pilot := s.Pilot("cpu", endsIn(time.Hour))
	e := ada.Start(t, "trap 'echo term' TERM; echo up; while :; do read -t 0.1 <> <(:) || true; done", &skerryv1.RunOptions{Grace: "10m"})
	s.Eventually("it runs", func() bool { return ada.Log(t, e.Id, "stdout") == "up\n" })
	s.Nodes[pilot].Kill()
	s.Join(pilot, "", endsIn(10*time.Second))
	s.AwaitEnd(pilot, "TIME_LIMIT")
	if e = ada.Get(t, e.Id); e.Verdict.GetReason() != problem.AllocationEnded || e.Verdict.Signal != "SIGKILL" || e.Stdout.GetText() != "up\nterm\n" {
		t.Errorf("%v", e)
	}
}

package devices

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// With slowTransfers, a pull of largePull bytes takes four seconds.
const (
	slowTransfers = "transfers: {bandwidth: 512KiB}\n"
	largePull     = 2 << 20
)

// interruption is the end of a runner's daemon, or of the coordinator if runner is empty.
type interruption struct {
	runner string
	signal syscall.Signal
}

// restartDuringPull restarts a daemon when r2 has stored a quarter of largePull. It returns when e can be read again.
func (s site) restartDuringPull(how interruption, m *devtest.Mover, e *skerryv1.Execution) {
	s.t.Helper()
	daemon := s.Head
	if how.runner != "" {
		daemon = s.Nodes[how.runner]
	}
	s.Eventually("r2 pulls", func() bool { return s.Stored("r2/cas/packs") > largePull/4 })
	daemon.End(how.signal)
	daemon.Start()
	s.Eventually("the execution can be read", func() bool {
		return devtest.CallErr(m.Executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: e.Id}) == nil
	})
}

// publishLargeSkill publishes the word "one" with a file that does not compress. r3 stores the skill.
func (s site) publishLargeSkill() {
	s.t.Helper()
	s.CA.Prints(s.t, &skerryv1.RunOptions{Runner: "r3"}, "true", "")
	dir := s.writeSkill("one")
	noise := make([]byte, largePull)
	rand.Read(noise)
	devtest.WriteFile(s.t, filepath.Join(dir, "noise"), string(noise))
	s.publishSkill(dir)
}

//skerry:test slow
func TestARestartDuringThePullOfASkillFailsNoCommand(t *testing.T) {
	for name, c := range map[string]struct {
		how interruption
		// lent is set if only the home can supply the skill.
		lent, gang bool
	}{
		"the visited runner is killed":             {how: interruption{"r2", syscall.SIGKILL}},
		"the skill's runner is killed":             {how: interruption{"r3", syscall.SIGKILL}},
		"the visited runner is killed in a loan":   {how: interruption{"r2", syscall.SIGKILL}, lent: true},
		"the visited runner stops in a loan":       {how: interruption{"r2", syscall.SIGTERM}, lent: true},
		"the home is killed in a loan":             {how: interruption{"r1", syscall.SIGKILL}, lent: true},
		"the coordinator stops in a loan":          {how: interruption{"", syscall.SIGTERM}, lent: true},
		"another rank's runner is killed":          {how: interruption{"r2", syscall.SIGKILL}, gang: true},
		"the runner of rank 0 is killed in a loan": {how: interruption{"r1", syscall.SIGKILL}, lent: true, gang: true},
	} {
		t.Run(name, func(t *testing.T) {
			options, atHome, runner := onChips(1), 0, "r2"
			if c.gang {
				options = &skerryv1.RunOptions{Npu: 1, Nodes: 2, Network: "fabric", Background: true}
				atHome, runner = 1, "r1"
			}
			s := newSite(t, "", chips(atHome, "")+fabricPolicy, chips(1, "")+fabricPolicy+slowTransfers, chips(0, ""))
			ann := s.Maker("ann", "lab")
			s.publishLargeSkill()
			ann.On(t, "r1", "true")
			release := s.hold("r2", 1)
			e := ann.Start(t, `test "$(`+readSkill+`)" = one`, options)
			if c.lent {
				s.Crash("r3")
			}
			release()
			s.restartDuringPull(c.how, ann.Mover, e)
			s.wantRun(ann.Mover, e, runner, "")
		})
	}
}

// withEachRestart runs a test for each daemon that takes part in a copy from the home r1 to r2.
func withEachRestart(t *testing.T, test func(s site, how interruption)) {
	for name, how := range map[string]interruption{
		"the visited runner is killed": {"r2", syscall.SIGKILL},
		"the home is killed":           {"r1", syscall.SIGKILL},
		"the home stops":               {"r1", syscall.SIGTERM},
		"the coordinator stops":        {"", syscall.SIGTERM},
	} {
		t.Run(name, func(t *testing.T) { test(newSite(t, "", chips(0, ""), chips(1, "")+slowTransfers), how) })
	}
}

//skerry:test slow exempt=cold: the image must be copied before the start
func TestARestartDuringTheCopyOfAnImageFailsNoCommand(t *testing.T) {
	withEachRestart(t, func(s site, how interruption) {
		ann, token := s.agentWithToken("ann", "r1")
		owner := devtest.ImageOwner{Client: ann.Client, T: s.t, Images: rpc.NewImageServiceClient(s.Connection(token))}
		owner.Upload("r1", "box:1", imagetest.Bash(s.t).With(s.t, imagetest.Text("origin", 0o644, "box\n")))
		e := ann.Start(s.t, printOrigin, &skerryv1.RunOptions{Npu: 1, Image: "box:1", Background: true})
		s.restartDuringPull(how, ann, e)
		s.wantRun(ann, e, "r2", "box\n")
	})
}

//skerry:test slow
func TestARestartDuringTheMoveOfAWorkspaceFailsNoCommand(t *testing.T) {
	withEachRestart(t, func(s site, how interruption) {
		ann := s.agentOn("ann", "r1")
		ann.On(s.t, "r1", fmt.Sprintf("head -c %d /dev/urandom > noise; sha256sum noise > sum", largePull))
		e := ann.Start(s.t, "sha256sum -c sum", onChips(1))
		s.restartDuringPull(how, ann, e)
		s.wantRun(ann, e, "r2", "noise: OK\n")
	})
}

package devices

import (
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// leftBehind has a workspace of r1 that ran a command on r2, and now stays on r3 with a job.
type leftBehind struct {
	site
	ann         pruner
	result, job *skerryv1.Execution
}

func leaveResultBehind(t *testing.T) leftBehind {
	t.Helper()
	s := leftBehind{site: newSite(t, "", chips(0, ""), chips(1, "at: r2"), chips(1, "at: r3"))}
	s.ann = s.pruner()
	on := func(runner string) *skerryv1.RunOptions {
		return &skerryv1.RunOptions{Npu: 1, Background: true, RunnerSelector: []string{"at=" + runner}}
	}
	s.result = s.ann.Start(t, "echo 0.93 | tee accuracy", on("r2"))
	s.wantRun(s.ann.Mover, s.result, "r2", "0.93\n")
	s.job = s.ann.Start(t, "sleep 600", on("r3"))
	s.awaitState(s.ann.Mover, s.job.Id, skerryv1.StateRunning)
	return s
}

func (s leftBehind) removeHome() {
	s.t.Helper()
	s.Crash("r1")
	devtest.Succeed(s.t, s.CA.Runners.RemoveRunner, &skerryv1.RemoveRunnerRequest{Runner: "r1", Force: true})
}

func (s leftBehind) wipeHome() {
	s.t.Helper()
	s.Crash("r1")
	s.OnHost("rm -rf r1")
	s.start("r1")
}

func (s leftBehind) start(runner string) {
	s.t.Helper()
	s.Nodes[runner].Start()
	s.Up(runner)
}

func (s leftBehind) awaitErased() {
	s.t.Helper()
	s.Eventually("r2 has erased its copy", func() bool { return !s.hasRecord("r2", s.result.Id) })
}

func (s leftBehind) wantLog() {
	s.t.Helper()
	s.wantRun(s.ann.Mover, s.result, "r2", "0.93\n")
	devtest.WantTexts(s.t, s.ann.Log(s.t, s.result.Id, "stdout"), "0.93")
}

func (s leftBehind) wantListed() {
	s.t.Helper()
	listed := devtest.Succeed(s.t, s.ann.Executions.ListExecutions, &skerryv1.ListExecutionsRequest{}).Executions
	if !slices.ContainsFunc(listed, func(e *skerryv1.Execution) bool { return e.Id == s.result.Id }) {
		s.t.Errorf("%s is not in the list %v", s.result.Id, listed)
	}
}

func (s leftBehind) wantRecordWithoutLog() {
	s.t.Helper()
	s.wantRun(s.ann.Mover, s.result, "r2", "")
	s.wantListed()
	res, err := s.ann.Executions.ReadExecutionLogs(s.t.Context(), connect.NewRequest(&skerryv1.ReadExecutionLogsRequest{ExecutionId: s.result.Id}))
	if err == nil && strings.Contains(res.Msg.String(), "0.93") {
		s.t.Errorf("the pruned log is readable: %v", res.Msg)
	}
}

func TestALogOutlivesItsHomeAndTheCopyOfItsVisit(t *testing.T) {
	prune := func(s leftBehind) { s.ann.keep(1) }
	drain := func(s leftBehind) { s.drainNow(&skerryv1.DrainRunnerRequest{Runner: "r2"}) }
	for name, c := range map[string]struct{ loseHome, eraseCopy func(leftBehind) }{
		"removed and pruned":  {leftBehind.removeHome, prune},
		"removed and drained": {leftBehind.removeHome, drain},
		"wiped and pruned":    {leftBehind.wipeHome, prune},
	} {
		t.Run(name, func(t *testing.T) {
			s := leaveResultBehind(t)
			c.loseHome(s)
			c.eraseCopy(s)
			s.awaitErased()
			s.wantLog()
			s.wantListed()
			s.endVisit(s.ann.Mover, s.job)
			s.wantLog()
			s.wantListed()
		})
	}
}

func TestAVisitsCommandIsListedAfterTheRemovalOfItsHome(t *testing.T) {
	s := leaveResultBehind(t)
	s.removeHome()
	s.wantLog()
	s.wantListed()
}

//skerry:test exempt=restarted: it keeps a runner down
func TestACopyKeepsItsLogsWhileTheHomeIsDown(t *testing.T) {
	s := leaveResultBehind(t)
	s.Crash("r1")
	s.ann.keep(1)
	s.wantLog()
	s.start("r1")
	s.awaitErased()
	s.wantLog()
}

//skerry:test exempt=restarted: it keeps a runner down
func TestAPrunedLogDoesNotReturnFromACopy(t *testing.T) {
	for name, before := range map[string]func(leftBehind){
		"the home has the record": func(s leftBehind) {
			s.Eventually("the home has the record", func() bool { return s.hasRecord("r1", s.result.Id) })
		},
		"the home was removed": leftBehind.removeHome,
	} {
		t.Run(name, func(t *testing.T) {
			s := leaveResultBehind(t)
			before(s)
			s.Crash("r2")
			devtest.Succeed(t, s.ann.storage.PruneStorage, &skerryv1.PruneStorageRequest{Logs: true})
			s.start("r2")
			s.awaitErased()
			s.wantRecordWithoutLog()
		})
	}
}

package ondemand

import (
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/coldtest"
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// wantOwnUnlessLate is for a failed command that waits only briefly, except on a loaded machine.
func (s *site) wantOwnUnlessLate(id string) {
	s.T.Helper()
	if s.owner.Wait(s.T, id).Usage.GetImageWaitMs() < 900 {
		s.wantCause(id, ending.Exited, "")
	}
}

// holdLender lets reads wait until the result is called. The lender still counts as connected, so sandboxes can start.
func (s *site) holdLender() (release func()) {
	pid := s.Nodes[lender].Cmd.Process.Pid
	waittest.Freeze(s.T, pid)
	return func() { s.owner.Check(syscall.Kill(pid, syscall.SIGCONT)) }
}

func TestI12ACommandThatFailsAfterItsOwnTimeoutIsMarked(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.OneID, "")
	x := s.startCold(borrower)
	defer s.holdLender()()
	const impatientRead = "timeout -s KILL 3 cat /data/0; exit 124"
	inside, alone := s.begin(x.Options(), impatientRead), s.begin(s.withImage(), impatientRead)
	s.wantCause(inside, ending.ImageUnavailable, "waited")
	s.wantCause(alone, ending.ImageUnavailable, "waited")
	wantFault(x, ending.ImageUnavailable)
}

func TestI12AStoppedMainProcessCountsOnlyItsOwnWaits(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.OneID, "")
	s.startCold(borrower)
	start := func(script string) devtest.Machine {
		spec := &skerryv1.InstanceSpec{Image: s.image, Main: &skerryv1.MainProcess{Cmd: []string{"sh", "-c", script}}}
		return s.running(devtest.Succeed(t, s.ann.API().StartInstance, &skerryv1.StartInstanceRequest{Runner: borrower, Spec: spec}).Instance)
	}
	const idle = "trap 'exit 0' TERM; sleep 1000 & wait"
	defer s.holdLender()()
	waiting, spared := start("cat /data/0 & "+idle), start(idle)
	e := s.wantOutput(s.begin(spared.Options(), "timeout -s KILL 4 cat /data/1; true"), "")
	spared.Halt()
	waiting.Halt()
	wantFault(waiting, ending.ImageUnavailable)
	if own := spared.Get().ImageWaitMs - e.Usage.GetImageWaitMs(); own < 800 { // a loaded machine can delay its start's reads
		wantFault(spared, "")
	}
}

//skerry:test needs=docker
func TestI12TheSummaryListsContainersAndBuildsThatWaited(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.OneID, "")
	s.startCold(borrower)
	s.damage(lender, 0) // no source has this file, and a read waits for five minutes
	shell := dockertest.WithoutListener(t, "SKERRY_ENDPOINT="+s.Ready.Endpoint, "SKERRY_TOKEN="+s.ann.Token)
	devtest.WriteFile(t, shell.Dir+"/task", `late='timeout -s KILL 3 cat /data/0 || exit 124'
		docker run -d --name failed app sleep 1000; docker exec failed sh -c "$late" || true
		docker run -d --name removed app sleep 1000; docker exec -d removed cat /data/0
		docker run --name main app sh -c "$late" || true
		docker rm -f removed
		mkdir image; printf 'FROM app\nRUN %s\n' "$late" >image/Dockerfile; docker build -t step image || true`)
	out := shell.Shell(`skerry docker --fail-on-fault -- sh -e task 2>&1 || echo "exit $?"`)
	devtest.WantTexts(t, out, "4 were hit by the cluster", "\n  failed ", "\n  removed ", "\n  main ", "\n  build step ", "exit 75")
}

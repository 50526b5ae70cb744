package ondemand

import (
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI1StuckReadsDoNotKeepASandboxAlive(t *testing.T) {
	t.Parallel()
	withEachUser(t, "images: {retry_for: 1h}", func(t *testing.T, s *site) {
		s.KeepSuspendedRunners()
		x, deleted := s.startCold(borrower), s.startOn(borrower)
		checkEnds(s, x, 0, false, deleted.Halt)
		s.revive(lender)
		x.Resume()
		deleted.Resume()
		checkEnds(s, x, 5, true, func() {
			devtest.Succeed(t, s.ann.API().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: deleted.ID})
		})
	})
}

// checkEnds ends the readers of five files from first, each in another way, while the lender is down.
// With freeze, their file servers are stopped too.
func checkEnds(s *site, x devtest.Machine, first int, freeze bool, endOther func()) {
	stopped := s.hold(x.Options(), read(first))
	cancelled := []string{s.hold(x.Options(), read(first+1)), s.hold(s.withImage(), read(first+2))}
	// While it is only frozen, the lender counts as connected, so that another sandbox can start.
	waittest.Freeze(s.T, s.Nodes[lender].Cmd.Process.Pid)
	s.release()
	timedOut := []string{s.begin(limited(s.withImage(), 2), read(first+3)), s.begin(limited(x.Options(), 2), read(first+4))}
	s.Crash(lender)
	family := s.served()
	if freeze {
		s.signalServers(syscall.SIGSTOP)
	}
	s.owner.Prints(s.T, devtest.Beside(), "echo served", "served\n")
	for _, id := range cancelled {
		s.Cancel(s.owner.Client, id)
		if e := s.owner.Wait(s.T, id); e.State != skerryv1.StateCancelled {
			s.T.Errorf("it was not cancelled: %v", e)
		}
	}
	for _, id := range timedOut {
		s.wantLateTimeout(id)
	}
	x.Halt()
	s.owner.Wait(s.T, stopped)
	endOther()
	s.awaitGone(family)
}

func TestI12AFailedReadIsTheClustersFault(t *testing.T) {
	t.Parallel()
	withEachUser(t, impatient, func(t *testing.T, s *site) {
		x, spared := s.startOn(borrower), s.startCold(borrower)
		s.wantCause(s.begin(s.withImage(), read(0)+"; exit 3"), ending.Exited, "")
		slow := s.begin(limited(spared.Options(), 2), "sleep 1000")
		failing := []string{s.hold(x.Options(), read(1)+"; true"), s.hold(s.withImage(), read(1)+"; true")}
		s.Crash(lender)
		s.release()
		for _, id := range failing {
			e := s.wantCause(id, ending.ImageUnavailable, "could not be loaded")
			devtest.WantTexts(t, e.Stderr.GetText(), "Input/output error")
		}
		s.wantCause(slow, ending.Timeout, "")
		s.wantCause(s.begin(spared.Options(), "exit 3"), ending.Exited, "")
		wantFault(x, ending.ImageUnavailable)
		wantFault(spared, "")

		s.revive(lender)
		const needsServer = "read -r _ </data/2; exit 0"
		orphans := []string{s.hold(spared.Options(), needsServer), s.hold(s.withImage(), needsServer)}
		s.signalServers(syscall.SIGKILL)
		s.release()
		for _, id := range orphans {
			s.wantCause(id, ending.ImageUnavailable, "has ended")
		}
		wantFault(spared, ending.ImageUnavailable)
		spared.Halt()
		spared.Resume()
		wantWhole(spared)
	})
}

//go:build long

package ondemand

import (
	"strings"
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/coldtest"
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI11AnInstanceWithAnIncompleteImageMigrates(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.OneID, "")
	x := s.startCold(borrower)
	x.Prints("echo more >>/etc/os-release", "")
	s.Join("next", coldtest.OneID, coldtest.Config(""))
	devtest.OperateJSON[skerryv1.DrainRunnerResponse](s.Apart, "runner", "drain", borrower, "--migrate", "--deadline", "0s", "--to", "next")
	s.Crash(borrower)
	s.Crash(lender)
	x.Resume()
	x.Prints("tail -1 /etc/os-release", "more\n")
	wantWhole(x)
}

func TestI11APilotHandsOverAnInstanceWithAnIncompleteImage(t *testing.T) {
	t.Parallel()
	pool, s := newPool(t)
	s.owner.Upload("store", s.image, dataImage(t))
	first := pool.Pilot("cpu", coldtest.Config(""))
	x := s.startCold("cpu")
	x.Prints("echo more >>/etc/os-release", "")
	x.Halt()
	daemon := pool.Nodes[first]
	pool.Retire(first)
	if strings.Contains(daemon.Log.String(), "image no longer loads on demand") {
		t.Error("the pilot has copied the whole image")
	}
	pool.Pilot("cpu", coldtest.Config(""))
	s.running(devtest.Succeed(t, s.ann.API().ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: x.ID}).Instance)
	x.Prints("tail -1 /etc/os-release", "more\n")
	wantWhole(x)
}

func TestARecipeHasTheWholeImage(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.OneID, "")
	s.owner.Prints(t, &skerryv1.RunOptions{Runner: borrower, Image: s.image}, read(0)+" >f", "")
	coldtest.WantIncomplete(s.owner, s.image, borrower)
	devtest.WantTexts(t, s.CommandAs(s.ann.Token, "artifact", "declare", "--runner", borrower, "f"), "private")
	devtest.Succeed(t, s.owner.Images.DeleteImage, &skerryv1.DeleteImageRequest{Image: s.image})
	s.Crash(lender)
	s.Join("next", coldtest.OneID, coldtest.Config(""))
	devtest.WantTexts(t, s.CommandAs(s.ann.Token, "artifact", "rerun", "f", "--runner", "next"), "on next: the bytes are the same")
}

func TestI12AShortWaitDoesNotExcuseATimeout(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.Root, "")
	s.startCold(borrower)
	s.wantCause(s.begin(limited(s.withImage(), 40), read(0)+"; sleep 1000"), ending.Timeout, "")
}

func TestEveryKindOfSandboxLoadsOnDemand(t *testing.T) {
	t.Parallel()
	for _, user := range []coldtest.User{coldtest.Root, coldtest.OneID, coldtest.IDRange} {
		t.Run(string(user), func(t *testing.T) {
			t.Parallel()
			checkKinds(newSite(t, user, "npu: {drivers: [fake], fake: 1}"), user)
		})
	}
}

func checkKinds(s *site, user coldtest.User) {
	t := s.T
	first := s.ann.Start(&skerryv1.InstanceSpec{Image: s.image, Group: "g", Scratch: []string{"/home"}})
	member := s.ann.Start(&skerryv1.InstanceSpec{Image: s.image, Group: "g", User: "app"})
	joined := s.ann.Start(&skerryv1.InstanceSpec{Image: s.image, Join: first.ID})
	s.Eventually("the chip is counted", func() bool { d := s.RunnerNamed(borrower).Devices; return len(d) > 0 && d[0].Count == 1 })
	for n, x := range []devtest.Machine{first, member, joined} {
		x.Prints("echo own >~/f; cat /etc/os-release; "+read(n), "ID=imagetest\n"+sum(n))
		s.owner.Prints(t, &skerryv1.RunOptions{Instance: x.ID, Npu: 1}, "cat ~/f; "+read(n+3), "own\n"+sum(n+3))
	}
	if user != coldtest.OneID {
		member.Prints("stat -c %u /home/app /data/0; ls /root || id -u", "1000\n0\n1000\n")
	}
	s.owner.Prints(t, s.withImage(), read(6), sum(6))
	coldtest.WantIncomplete(s.owner, s.image, borrower)

	s.Crash(lender)
	s.wantLateTimeout(s.begin(&skerryv1.RunOptions{Instance: member.ID, Npu: 1, TimeoutS: 2}, read(7)))
	stuck := s.begin(&skerryv1.RunOptions{Instance: first.ID, Npu: 1}, read(7))
	family := s.served()
	s.signalServers(syscall.SIGSTOP)
	member.Halt()
	first.Halt()
	s.owner.Wait(t, stuck)
	s.awaitGone(family)
}

func TestI12ASuspendedServerAnnotatesATimeout(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.OneID, "")
	x := s.startCold(borrower)
	s.signalServers(syscall.SIGSTOP)
	s.wantLateTimeout(s.begin(limited(x.Options(), 2), read(1)))
}

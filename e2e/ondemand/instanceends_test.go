//go:build long

package ondemand

import (
	"fmt"
	"testing"

	"skerry.internal/e2e/internal/coldtest"
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// startUnwatched does not wait for the start.
func (s *site) startUnwatched(spec *skerryv1.InstanceSpec) devtest.Machine {
	return s.ann.Adopt(devtest.Succeed(s.T, s.ann.API().StartInstance, &skerryv1.StartInstanceRequest{Runner: borrower, Spec: spec, WaitMs: new(uint32)}).Instance.Id)
}

func (s *site) awaitEnd(x devtest.Machine) devtest.Machine {
	s.T.Helper()
	s.Eventually("the instance ends", func() bool {
		state := x.Get().State
		return state == skerryv1.InstanceStopped || state == skerryv1.InstanceFailed
	})
	return x
}

func TestI12AFailedReadDuringAStartIsTheClustersFault(t *testing.T) {
	t.Parallel()
	withEachUser(t, impatient, func(t *testing.T, s *site) {
		var all []devtest.Machine
		for n, file := range []string{"etc/passwd", "bin/bash"} {
			s.image = fmt.Sprint("broken", n)
			s.owner.Upload(lender, s.image, imagetest.Bash(t).With(t, imagetest.Text(file, 0o755, string(content(n)))))
			s.damage(lender, n)
			all = append(all, s.startUnwatched(&skerryv1.InstanceSpec{Image: s.image, User: "app", Main: &skerryv1.MainProcess{Cmd: []string{"bash", "-c", "true"}}}))
		}
		s.wantCause(s.owner.Start(t, "true", s.withImage()).Id, ending.ImageUnavailable, "could not be loaded")
		for _, x := range all {
			wantFault(s.awaitEnd(x), ending.ImageUnavailable)
		}
	})
}

func TestI12AnInstanceThatExpiresWhileItWaitsIsAnnotated(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.Root, "images: {retry_for: 1h}")
	s.startCold(borrower)
	s.damage(lender, 0)
	main := s.startUnwatched(&skerryv1.InstanceSpec{Image: s.image, TimeoutS: 5, Main: &skerryv1.MainProcess{Cmd: []string{"cat", "/data/0"}}})
	background := s.startOn(borrower)
	background.Prints("cat /data/0 >/dev/null 2>&1 &", "")
	devtest.Succeed(t, s.ann.API().UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: background.ID, TimeoutS: 5})
	for _, x := range []devtest.Machine{main, background} {
		wantFault(s.awaitEnd(x), "")
		wantWait(t, x.Get().Suspicions, true)
	}
}

func TestI1AStartThatWaitsForAFileCanBeDeleted(t *testing.T) {
	t.Parallel()
	withEachUser(t, "images: {retry_for: 1h}", func(t *testing.T, s *site) {
		s.owner.Upload(lender, "broken", imagetest.Bash(t).With(t, imagetest.Text("etc/passwd", 0o644, string(content(0)))))
		s.damage(lender, 0)
		x := s.startUnwatched(&skerryv1.InstanceSpec{Image: "broken", User: "app"})
		s.Eventually("the lender is asked for the file", func() bool { return s.RunnerNamed(lender).GetDamage() != "" })
		family := s.served()
		devtest.Succeed(t, s.ann.API().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: x.ID})
		s.awaitGone(family)
	})
}

package recovery

import (
	"errors"
	"os"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

//skerry:test exempt=cold: it imitates the data of a release that could not load images on demand
func TestI11ABackupWithoutAttributesIsRefused(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		suitetest.Require(t, "root", errors.New("only root restores owners and trusted attributes"))
	}
	a := devtest.NewApart(t, "runner_grace: 1s\n", "one")
	ann := a.MachinesOf(t, "ann")
	spec := &skerryv1.InstanceSpec{Image: ann.Load("app", layeredImage(t))}
	x := ann.Start(spec)
	x.Prints(changeLayer, "")
	x.Halt()
	const whole, unmarked = "--xattrs --xattrs-include='*' --numeric-owner", " --exclude=mark" // as from a release without marks
	a.RestartAfter("one", "tar "+whole+" --sparse -cf backup.tar one/{cas,images,instances,journal.db*}")
	restore := func(flags string) { a.RestartAfter("one", "mv one $(mktemp -d -p .); tar "+flags+" -xf backup.tar") }
	for _, flags := range suitetest.Sample(t, 2, []string{"", "--xattrs", whole + " --no-same-owner", unmarked}) {
		restore(flags)
		const cause = "restored without extended attributes or owners"
		if in := devtest.Succeed(t, x.API().ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: x.ID}).Instance; in.State != skerryv1.InstanceStopped {
			t.Fatalf("after tar %s: %v", flags, in)
		}
		x.AwaitState(skerryv1.InstanceStopped, cause)
		devtest.Refuse(t, x.API().SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: x.ID}, problem.InstanceNotRunning, cause)
		fresh := ann.Start(spec)
		fresh.Prints("ls /hidden; stat -c %u /gone", "0\n")
		fresh.Halt()
	}
	for _, flags := range []string{whole, whole + unmarked} {
		restore(flags)
		x.Resume()
		x.Prints(showLayer, changedLayer)
		x.Halt()
	}
}

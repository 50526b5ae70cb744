package e2e

import (
	"errors"
	"os"
	"testing"

	"skerry.internal/internal/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI11ABackupWithoutAttributesIsRefused(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		suitetest.Require(t, "root", errors.New("only root restores owners and trusted attributes"))
	}
	a := newApart(t, "runner_grace: 1s\n", "one")
	ann := a.machinesOf(t, "ann")
	spec := &skerryv1.InstanceSpec{Image: ann.load("app", layeredImage(t))}
	x := ann.start(spec)
	x.prints(changeLayer, "")
	x.halt()
	const whole, unmarked = "--xattrs --xattrs-include='*' --numeric-owner", " --exclude=mark" // as from a release without marks
	a.restartAfter("one", "tar "+whole+" --sparse -cf backup.tar one/{cas,images,instances,journal.db*}")
	restore := func(flags string) { a.restartAfter("one", "mv one $(mktemp -d -p .); tar "+flags+" -xf backup.tar") }
	for _, flags := range []string{"", "--xattrs", whole + " --no-same-owner", unmarked} {
		restore(flags)
		const cause = "restored without extended attributes or owners"
		if in := succeed(t, x.api().ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: x.id}).Instance; in.State != skerryv1.InstanceStopped {
			t.Fatalf("after tar %s: %v", flags, in)
		}
		x.awaitState(skerryv1.InstanceStopped, cause)
		refuse(t, x.api().SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: x.id}, problem.InstanceNotRunning, cause)
		fresh := ann.start(spec)
		fresh.prints("ls /hidden; stat -c %u /gone", "0\n")
		fresh.halt()
	}
	for _, flags := range []string{whole, whole + unmarked} {
		restore(flags)
		x.resume()
		x.prints(showLayer, changedLayer)
		x.halt()
	}
}

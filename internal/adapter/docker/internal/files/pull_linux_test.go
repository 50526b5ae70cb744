package files

import (
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/suitetest"
)

func TestPullDoesAsTheContainerDid(t *testing.T) {
	for name, c := range map[string]struct{ setup, inside, meanwhile, show, want string }{
		"write in place":     {"ln d/f link", "echo 2 >>d/f", ":", "cat link", "1 2"},
		"rename":             {"ln d/f link", "echo 2 >d/g; mv d/g d/f", ":", "cat link d/f", "1 2"},
		"same size and time": {"echo 2 >d/g; touch -d 2020-01-01 d/*", "mv d/g d/f", ":", "cat d/*", "2"},
		"removed directory":  {"mkdir -p d/a/b", "echo 2 >d/a/b/g", "rm -r d/a", "cat d/a/b/g", "2"},
		"changed and gone":   {":", "rm d/f", "echo 2 >d/f", "cat d/f", "2"},
		"same change":        {":", "echo 2 >d/f", "echo 2 >d/f", "cat d/*", "2"},
		"credentials":        {"echo key >d/secret", "test ! -e d/secret; rm d/*", ":", "cat d/*", "key"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, "mkdir d; echo 1 >d/f; "+c.setup)
			w.start("a", "d")
			w.in("a", c.inside)
			w.here(c.meanwhile)
			must(t, w.finish("a"))
			w.want(w.here(c.show), c.want)
		})
	}
}

func TestRefusedPullChangesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		inside, meanwhile string
		want              error
	}{
		"both change a file":   {"echo 2 >>d/f", "echo 3 >>d/f", errConflict},
		"both add a file":      {"echo 2 >d/g", "echo 3 >d/g", errConflict},
		"directory is in use":  {"rmdir d/sub; echo 2 >d/sub", "touch d/sub/new", errConflict},
		"directory is no more": {"echo 2 >d/sub/new", "rmdir d/sub; touch d/sub", errConflict},
		"credentials":          {"mv d/f d/secret", ":", errHidden},
		"too large":            {"truncate -s 17G d/huge", ":", errTooLarge},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, "mkdir -p d/sub e; echo 1 | tee d/f e/f e/g")
			w.start("a", "d", "e")
			w.in("a", "rm e/f; echo 2 >e/g; "+c.inside)
			const show = "find . | sort; grep -r . | sort"
			before := w.here(c.meanwhile + "; " + show)
			_ = w.Push(t.Context(), "a")
			w.wantError(w.finish("a"), c.want)
			w.want(w.here(show), before)
		})
	}
}

func TestAnotherVolumeDeletesNothing(t *testing.T) {
	w := newWorld(t, firstFiles)
	w.start("a", "in")
	w.in("a", "rm in/a")
	w.id = "other"
	w.wantError(w.finish("a"), errReplaced)
	w.want(w.here("cat in/a"), "in/a")
}

func TestDeletionWaitsForAnotherContainersWrite(t *testing.T) {
	w := newWorld(t, firstFiles)
	w.start("mover", "in", "out")
	w.start("other", "in")
	w.in("mover", "mv in/a out/saved")
	must(t, w.Pull(t.Context(), "other"))
	w.want(w.here("cat out/saved; ls in"), "in/a b d")
	w.in("mover", "mv in/b out/lost")
	w.trouble = func(step string) error { return map[string]error{"stage": syscall.EDQUOT}[step] }
	must(t, w.Pull(t.Context(), "other"))
	w.wantError(w.finish("mover"), syscall.EDQUOT)
	must(t, w.Remove("mover"))
	must(t, w.finish("other"))
	w.want(w.here("cat in/b"), "in/b")
}

func TestPowerLossWithoutWritersIsRepaired(t *testing.T) {
	w := newWorld(t, firstFiles)
	w.start("a", "in:ro")
	w.in("a", ": >in/a; rm in/b")
	w.epoch = "later"
	w.start("b", "in")
	must(t, w.finish("b"))
	w.want(w.here("cat in/a in/b")+" "+w.in("a", "cat in/a in/b"), "in/a in/b in/a in/b")
}

func TestLaterOuterBindJoinsItsParts(t *testing.T) {
	w := newWorld(t, firstFiles)
	for _, name := range []string{"in", "out"} {
		_, err := w.Plan(name, Layout{Binds: []Bind{{Source: w.client + "/" + name, Target: "/d"}}, Sources: []string{w.client}})
		must(t, err)
	}
	w.want(w.copyOf("in"), w.copyOf("out"))
}

func TestARepeatedPlanKeepsItsVolumes(t *testing.T) {
	w := newWorld(t, firstFiles)
	plan := func(names ...string) (volumes []string) {
		var l Layout
		for _, name := range names {
			l.Binds = append(l.Binds, Bind{Source: w.client + "/" + name, Target: "/" + name})
		}
		mounts, err := w.Plan("a", l)
		must(t, err)
		for _, m := range mounts {
			volumes = append(volumes, m.NamedVolume)
		}
		return volumes
	}
	first := plan("in")
	w.restart()
	w.want(plan("in")[0], first[0])
	both := plan("in", "out")
	w.want(both[1], both[0])
}

func TestResultsInheritGroupAndACL(t *testing.T) {
	w := newWorld(t, "mkdir d plain")
	for _, dir := range []string{"/d", "/plain"} {
		suitetest.Require(t, "another group", os.Chown(w.client+dir, -1, 4242))
	}
	w.here("chmod 2770 d plain")
	const anyID = "\xff\xff\xff\xff"
	// u::rwx, u:7:rwx, g::rwx, m::rwx, o::---
	const acl = "\x02\x00\x00\x00" + "\x01\x00\x07\x00" + anyID + "\x02\x00\x07\x00\x07\x00\x00\x00" + "\x04\x00\x07\x00" + anyID + "\x10\x00\x07\x00" + anyID + "\x20\x00\x00\x00" + anyID
	suitetest.Require(t, "ACLs", unix.Setxattr(w.client+"/d", "system.posix_acl_default", []byte(acl), 0))
	w.start("a", "d", "plain")
	w.in("a", "mkdir d/sub plain/sub; touch d/sub/f plain/sub/f")
	must(t, w.finish("a"))
	w.want(w.here("stat -c %a:%g d d/sub d/sub/f plain/sub plain/sub/f"), "2770:4242 2770:4242 660:4242 2755:4242 644:4242")
	_, err := unix.Getxattr(w.client+"/d/sub/f", "system.posix_acl_access", nil)
	must(t, err)
}

func TestNewFileIsDoubtedAfterAPowerLoss(t *testing.T) {
	w := newWorld(t, firstFiles)
	w.start("a", "out")
	w.in("a", "mkdir out/new; touch out/new/truncated")
	w.epoch = "later"
	for range 2 {
		w.wantError(w.finish("a"), errDoubted)
	}
}

func TestResultsWaitForASourceThatWasMoved(t *testing.T) {
	w := newWorld(t, firstFiles)
	w.start("a", "in", "out")
	w.in("a", "echo result >out/new")
	w.here("rm -r in; mv out away")
	w.wantError(w.finish("a"), errNoSource)
	w.here("mv away out")
	must(t, w.finish("a"))
	w.want(w.here("cat out/new; ls"), "result out")
}

func TestMoveIntoADeletedSourceKeepsTheOriginal(t *testing.T) {
	w := newWorld(t, firstFiles)
	w.start("a", "in", "out")
	w.here("rm -r out")
	w.in("a", "mv in/b out")
	must(t, w.finish("a"))
	w.want(w.here("cat in/b; ls"), "in/b in")
}

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// withoutRoot restarts a runner that has no workspace yet as an ordinary user.
func (a *apart) withoutRoot(name string) {
	a.t.Helper()
	if os.Geteuid() != 0 {
		return
	}
	const nobody = 65534
	a.crash(name)
	a.onHost(fmt.Sprintf("chmod 755 ..; mkdir -p bin; cp -n %q/runnerd %[1]q/runnerd-shim bin; chown -R %[2]d:%[2]d %[3]s %[3]s.*", binDir, nobody, name))
	p := a.nodes[name]
	p.cmd = exec.Command(a.dir+"/bin/runnerd", p.args...)
	p.cmd.Dir, p.cmd.Stderr = a.dir, &p.log
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	if err := p.cmd.Start(); err != nil {
		a.t.Fatal(err)
	}
	a.up(name)
}

func TestI11ClosedFilesOfAnOrdinaryRunnerMove(t *testing.T) {
	t.Parallel()
	a := newApart(t, "", "one", "two")
	a.withoutRoot("one")
	a.withoutRoot("two")
	t.Cleanup(func() { a.onHost("chmod -R u+rwX one two || true") })
	ada := a.mover("ada")
	wantState(t, ada.on(t, "one", "mkdir raw; echo kept > raw/data; chmod 000 raw/data raw"), "completed", "exited")
	operateJSON[skerryv1.DrainRunnerResponse](a, "runner", "drain", "one", "--migrate")
	operateJSON[skerryv1.RemoveRunnerResponse](a, "runner", "remove", "one")
	ada.wantOutput(t, "stat -c %a raw; chmod 700 raw; stat -c %a raw/data; chmod 600 raw/data; cat raw/data", nil, "0\n0\nkept\n")
}

func TestI11MoveNamesWhatASnapshotLacks(t *testing.T) {
	t.Parallel()
	a := newApart(t, "", "one", "two")
	ada, token := a.agent("ada")
	id := ada.wait(t, ada.start(t, "mkdir data", &skerryv1.RunOptions{Runner: "one"}).Id).Workspace
	mount := a.dir + "/one/workspaces/" + id + "/tree/data"
	if err := syscall.Mount("none", mount, "tmpfs", 0, ""); err != nil && os.Geteuid() != 0 {
		t.Skip("no mount without root: ", err)
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(mount, syscall.MNT_DETACH) })
	ada.sh(t, "touch other")
	a.refuses(problem.SnapshotIncomplete, "workspace", "reassign", id, "--to", "two")
	a.refuses(`lacks "data" (mount point)`, "runner", "drain", "one", "--migrate", "--deadline", "0")
	a.mustReassign(id, "two", true)
	a.eventually("the agent is notified", func() bool {
		return strings.Contains(a.command([]string{"SKERRY_ENDPOINT=" + a.ready.Endpoint, "SKERRY_TOKEN=" + token}, "inbox"), "but its snapshot lacks")
	})
}

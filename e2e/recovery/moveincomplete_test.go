package recovery

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// withoutRoot restarts a runner that has no workspace yet as an ordinary user.
func withoutRoot(a *devtest.Apart, name string) {
	a.T.Helper()
	if os.Geteuid() != 0 {
		return
	}
	const nobody = 65534
	a.Crash(name)
	a.OnHost(fmt.Sprintf("chmod 755 ..; mkdir -p bin; cp -n %q/runnerd %[1]q/runnerd-shim bin; chown -R %[2]d:%[2]d %[3]s %[3]s.*", devtest.BinDir, nobody, name))
	p := a.Nodes[name]
	p.Cmd = exec.Command(a.Dir+"/bin/runnerd", p.Args...)
	p.Cmd.Dir, p.Cmd.Stderr = a.Dir, &p.Log
	p.Cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	if err := p.Cmd.Start(); err != nil {
		a.T.Fatal(err)
	}
	a.Up(name)
}

func TestI11ClosedFilesOfAnOrdinaryRunnerMove(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one", "two")
	withoutRoot(a, "one")
	withoutRoot(a, "two")
	t.Cleanup(func() { a.OnHost("chmod -R u+rwX one two || true") })
	ada := a.Mover("ada")
	devtest.WantState(t, ada.On(t, "one", "mkdir raw; echo kept > raw/data; chmod 000 raw/data raw"), "completed", "exited")
	devtest.OperateJSON[skerryv1.DrainRunnerResponse](a, "runner", "drain", "one", "--migrate")
	devtest.OperateJSON[skerryv1.RemoveRunnerResponse](a, "runner", "remove", "one")
	ada.WantOutput(t, "stat -c %a raw; chmod 700 raw; stat -c %a raw/data; chmod 600 raw/data; cat raw/data", nil, "0\n0\nkept\n")
}

func TestI11MoveNamesWhatASnapshotLacks(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one", "two")
	ada, token := a.Agent("ada")
	id := ada.Wait(t, ada.Start(t, "mkdir data", &skerryv1.RunOptions{Runner: "one"}).Id).Workspace
	mount := a.Dir + "/one/workspaces/" + id + "/tree/data"
	if err := syscall.Mount("none", mount, "tmpfs", 0, ""); err != nil && os.Geteuid() != 0 {
		t.Skip("no mount without root: ", err)
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(mount, syscall.MNT_DETACH) })
	ada.Sh(t, "touch other")
	a.Refuses(problem.SnapshotIncomplete, "workspace", "reassign", id, "--to", "two")
	a.Refuses(`lacks "data" (mount point)`, "runner", "drain", "one", "--migrate", "--deadline", "0")
	a.MustReassign(id, "two", true)
	a.Eventually("the agent is notified", func() bool {
		return strings.Contains(a.Command([]string{"SKERRY_ENDPOINT=" + a.Ready.Endpoint, "SKERRY_TOKEN=" + token}, "inbox"), "but its snapshot lacks")
	})
}

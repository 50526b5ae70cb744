//go:build long

package slurm

import (
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/sandboxtest"
)

// says runs a line that may fail, and checks its output, which ends with "exit CODE".
func (h *host) says(line string, parts ...string) string {
	h.t.Helper()
	out := h.run("set +e; { " + line + "; } 2>&1; echo exit $?")
	h.t.Logf("$ %s\n%s", line, out)
	for _, part := range parts {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), part) {
			h.t.Errorf("%s: no %q", line, part)
		}
	}
	return out
}

func (h *host) signalDaemon(name string, signal unix.Signal) {
	for pid, line := range h.processes() {
		if strings.Contains(line, upDir+"/"+name+".yaml") {
			h.check(unix.Kill(pid, signal))
			h.await(fmt.Sprintf("! grep -q '^State:.[RSDZ]' /proc/%d/status", pid))
		}
	}
}

// mountOwn gives the user a file system of its own below the home directory.
func (h *host) mountOwn(name, options string) (dir string) {
	dir = h.home + "/" + name
	h.run("mkdir -p " + dir)
	h.root(fmt.Sprintf("mount -t tmpfs -o mode=755,uid=%d,%s none %s", h.uid, options, dir))
	h.t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	return dir
}

func TestStatusInEachStateOfTheDaemons(t *testing.T) {
	t.Parallel()
	h := newCluster(t, "").withUp()
	h.run(h.upLine())
	id := h.background("echo started; sleep 1000")
	job := h.run("squeue --noheader --format=%i")
	running := job + " RUNNING"
	h.await("skerry status | grep 'up .*" + running + "'")
	h.says("skerry status", id, "exit 0")

	h.write(h.home+"/broken/squeue", "#!/bin/sh\necho 'squeue: error: no munge' >&2; exit 1\n")
	h.says("PATH=~/broken:$PATH skerry status", id, "jobs is unknown", "no munge")

	for _, d := range [][2]string{{"pools", "provisioner"}, {"storage", "storage"}, {"coordinator", "coordinator"}} {
		h.signalDaemon(d[0], unix.SIGSTOP)
		h.says("skerry status", d[1]+" suspended", running, "exit 3")
		if d[1] == "coordinator" { // another node cannot see why it hangs
			out, _ := h.onOtherNode("skerry status").CombinedOutput()
			h.write(h.home+"/other", string(out))
			h.says("cat other", "coordinator unreachable", running, "work is unknown")
		}
		h.says("skerry up >/dev/null", "continuing the suspended "+d[1], "exit 0")
	}
	for _, name := range []string{"pools", "storage", "coordinator"} {
		h.signalDaemon(name, unix.SIGKILL)
		h.says("skerry status", running, "charged to you", "exit 3")
	}
	h.says("PATH=~/broken:$PATH skerry status", "jobs is unknown", "work is unknown")
	h.says("skerry down && skerry status", "no running or queued job", "exit 3")
	if strings.Contains(h.says("salloc --quiet --time=20 skerry up --slurm -- skerry status", "No work is running", "exit 0"), "no running or queued job") {
		t.Error("the cluster runs in a job")
	}
}

func TestStatusOfAJobThatEndsUnobserved(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "")
	h := c.withUp()
	c.occupy("--exclusive")
	h.run(h.upLine() + "; skerry sh --background true")
	h.await("skerry status | grep 'is PENDING'")
	h.signalDaemon("pools", unix.SIGKILL)
	h.says("scancel --me --state=PENDING; skerry status", "was PENDING -", "was PENDING (Resources)", "no running or queued job")
	h.signalDaemon("storage", unix.SIGKILL)
	if strings.Contains(h.says("skerry status", "storage stopped"), "No work is running or waiting") {
		t.Error("a command waits on the storage runner")
	}
}

func TestUpNamesTheDirectoryThatLacksSpace(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "")
	mount := c.mountOwn(".local", "size=200m,nr_inodes=100000")
	h := c.withUp()
	has := h.home + "/" + upDir + "/storage has "
	h.says(h.upLine(), has, "MiB free")
	if out := h.says("skerry sh true", has, "MiB free", "256 MiB", "more than 256.0 MiB"); strings.Contains(out, "larger jobs") {
		t.Error("the remedy is wrong")
	}
	h.says("skerry status", has, "MiB free", "store.min_free")
	h.says("skerry check", "store.min_free")

	h.root("mount -o remount,size=400m " + mount)
	h.await("skerry sh 'echo kept >note'")
	h.root("mount -o remount,nr_inodes=$(($(stat -fc %c-%d " + mount + ") + 500)) " + mount)
	h.says("skerry status", has, "free inodes")
	h.root("mount -o remount,nr_inodes=100000 " + mount)

	h.refused("cat /dev/zero >.local/filler", "No space left")
	h.says("skerry status", has, "store.min_free")
	h.await("cat /dev/zero >>.local/filler || skerry sh true 2>out || true; grep '" + has + "' out")
	h.says("cat /dev/zero >>.local/filler; skerry up --local --dir .local/second", ".local/second has ", "exit 125")
	h.want("rm .local/filler; skerry down >&2; skerry up >&2; skerry file cat note; skerry down >&2", "kept")
}

func TestUpNamesTheDirectoryThatACommandFills(t *testing.T) {
	t.Parallel()
	sandboxtest.Require(t, errMissing)
	h := newHost(t)
	h.mountOwn(".local", "size=400m")
	has := h.home + "/" + upDir + "/runner has "
	h.withUp().run("skerry up --local")
	h.says("skerry sh --wait 5m 'while head -c 4M /dev/zero >>big; do sleep 0.05; done'", has)
	h.refused("cat /dev/zero >.local/filler", "No space left")
	for _, line := range []string{"skerry sh true", "skerry file put /etc/passwd a", "skerry status"} {
		h.says(line, has)
	}
	h.says("skerry down && mv "+upDir+" moved && skerry up --dir moved && skerry sh 'ls big'", "big exit 0")
}

func TestNoexecIsNamed(t *testing.T) {
	t.Parallel()
	c := newCluster(t, "")
	dir, scratch := c.mountOwn("data", "noexec"), c.mountOwn("scratch", "exec")
	h := c.withUp()
	h.says("skerry up --local --dir "+dir, "mounted noexec")
	h.says("runnerd doctor --config data/runner.yaml", "data_dir: "+dir+"/runner is mounted noexec")
	h.says("skerry check", "data_dir is mounted noexec", "exit 1")
	h.run("skerry down; " + h.upLine() + "--dir " + upDir + "; skerry sh --wait 5m true")
	h.root("mount -o remount,noexec " + scratch)
	h.says("skerry check", "scratch directory is mounted noexec", "exit 1")
	h.run("skerry down")
}

package sandbox

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/sandboxtest"
	"skerry.internal/sandbox/supervisor"
)

// Set in the child process that plays the daemon. Its parent plays the host.
const (
	mountsDirEnv     = "SKERRY_TEST_MOUNTS_DIR"
	mountsBackendEnv = "SKERRY_TEST_MOUNTS_BACKEND"
)

// Host mounts below a read-only bind are never writable, whether they are made
// before the command or while it runs.
//
//skerry:test slow
func TestI7HostMountsStayReadOnly(t *testing.T) {
	if dir := os.Getenv(mountsDirEnv); dir != "" {
		writeBelowBinds(t, dir)
		return
	}
	if os.Getuid() != 0 {
		t.Skip("not root: the test mounts file systems")
	}
	t.Run("bubblewrap as root", func(t *testing.T) { mountDuringCommand(t, Bubblewrap, 0) })
	t.Run("bubblewrap as a user", func(t *testing.T) { mountDuringCommand(t, Bubblewrap, sandboxtest.OrdinaryUID) })
	t.Run("containerd", func(t *testing.T) { mountDuringCommand(t, Containerd, 0) })
}

func mountDuringCommand(t *testing.T, backend string, uid uint32) {
	t.Helper()
	dir := sharedMounts(t)
	requests, ask, err := os.Pipe()
	mustWork(t, err)
	defer requests.Close()
	var out bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.v", "-test.run=^TestI7HostMountsStayReadOnly$")
	cmd.Env = append(os.Environ(), mountsDirEnv+"="+dir, mountsBackendEnv+"="+backend, "TMPDIR="+dir, "SKERRY_BIN="+filepath.Dir(shimBinary))
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = dir, &out, &out, []*os.File{ask}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
	done, err := cmd.StdinPipe()
	mustWork(t, err, cmd.Start(), ask.Close())
	if n, _ := requests.Read(make([]byte, 1)); n == 1 {
		mountWritable(t, dir+"/data/late", dir+"/data/early/late", dir+"/env/late", "/usr/share")
	}
	if err := errors.Join(done.Close(), cmd.Wait()); err != nil {
		t.Fatalf("%v\n%s", err, &out)
	}
	if bytes.Contains(out.Bytes(), []byte("--- SKIP")) {
		t.Skip(&out)
	}
}

// No test may run on the main thread: that one never ends, so /proc/self would keep the namespace of sharedMounts.
func init() { runtime.LockOSThread() }

// sharedMounts moves the test's thread into a mount namespace of its own, in
// which every mount is shared, as under systemd.
func sharedMounts(t *testing.T) string {
	t.Helper()
	runtime.LockOSThread() // never unlocked: the thread ends with the test
	mustWork(t, unix.Unshare(unix.CLONE_NEWNS))
	mustWork(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	mustWork(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_SHARED, ""))
	dir, err := os.MkdirTemp("", "mounts") //nolint:usetesting // other users must reach it
	mustWork(t, err)
	t.Cleanup(func() { mustWork(t, unix.Unmount(dir, unix.MNT_DETACH), os.Remove(dir)) })
	mountWritable(t, dir, dir+"/data/early", dir+"/data/early/a b", dir+"/env/early")
	return dir
}

func mountWritable(t *testing.T, points ...string) {
	t.Helper()
	for _, point := range points {
		mustWork(t, os.MkdirAll(point, 0o755))
		mustWork(t, unix.Mount("test", point, "tmpfs", 0, "mode=777"))
		mustWork(t, os.WriteFile(point+"/marker", []byte("mounted\n"), 0o644))
	}
}

func mustWork(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func writeBelowBinds(t *testing.T, dir string) {
	t.Helper()
	// /workspace is the control: the same write succeeds there.
	const try = `for d in /data/{early,'early/a b',early/late,late} /opt/env/{early,late} /usr/share /workspace; do
		if touch "$d/written"; then echo "wrote $d"; fi; done`
	open := opener(newWorld)
	if os.Getenv(mountsBackendEnv) == Containerd {
		open = onContainerd(sandboxtest.StartContainerd(t))
	}
	w := open(t, func(c *Config) { c.MountPoints, c.NoCgroups = []string{"/data"}, true })
	w.policy.ReadOnly, w.policy.EnvPrefix = []Bind{{Source: dir + "/data", Target: "/data"}}, dir+"/env"
	w.policy.Args = []string{"bash", "-c", "cat /data/early/marker; read; " + try}
	running := w.begin(t, w.policy, func(_ string, spec *supervisor.Spec) { spec.Input = &supervisor.Input{} })
	for _, err := range supervisor.OpenLog(running.Dir()).Follow(t.Context(), 0) {
		mustWork(t, err)
		break
	}
	pool, pooled := newPool(t, privateDir(t), time.Hour), w.containerd == nil
	if pooled {
		pool.prepare(t, w.shellSpec(t, "true"))
	}
	_, err := unix.Write(3, []byte{1})
	mustWork(t, err)
	_, _ = os.Stdin.Read(make([]byte, 1)) // EOF: the parent has mounted
	_, err = running.WriteInput(t.Context(), supervisor.InputChunk{Close: true})
	mustWork(t, err)
	const want = "mounted\nwrote /workspace\n"
	if r := running.end(t); r.stdout != want {
		t.Errorf("mounted during the command: %q, %s", r.stdout, r.Detail)
	}
	if pooled {
		if r := pool.shell(t, w, "cat /data/late/marker; "+try, supervisor.PathCold); r.stdout != want {
			t.Errorf("prepared before the mount: %q, %s", r.stdout, r.Detail)
		}
	}
	if r := w.shell(t, "cat /data/late/marker; "+try); r.stdout != want {
		t.Errorf("the next command: %q, %s", r.stdout, r.Detail)
	}
}

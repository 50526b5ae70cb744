package supervisor

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/sandbox/sandboxtest"
)

// shimBinary is built once for all tests.
var shimBinary string

// bwrapPath is empty if there is none, which sandboxtest.RequireBwrap reports.
var bwrapPath, _ = exec.LookPath("bwrap")

func TestMain(m *testing.M) {
	code, err := sandboxtest.Main(m, &shimBinary)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// The same as an ordinary user, without change of user or staged mounts.
//
//skerry:test slow
func TestAsOrdinaryUser(t *testing.T) {
	sandboxtest.AsOrdinaryUser(t, shimBinary, "Guest|Verdicts|Output|Cancel|F0|Limits|Killed|Void|Reach|Fork|Usage"+suitetest.Size("", "|QuotaStops"))
}

const (
	testUID = 54321
	testGID = 54322
)

// fixture is one execution's directory and a workspace beside it.
type fixture struct {
	dir       string
	workspace string
	spec      Spec
	created   uint64 // in the clock ticks of a process's start time
}

// newFixture prepares argv to run in a plain sandbox: as an unprivileged user
// below a private directory if the test runs as root, as the caller otherwise.
func newFixture(t testing.TB, argv ...string) *fixture {
	t.Helper()
	sandboxtest.RequireBwrap(t)
	root := t.TempDir()
	f := &fixture{dir: filepath.Join(root, "exec"), workspace: filepath.Join(root, "ws")}
	var uptime unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &uptime); err != nil {
		t.Fatal(err)
	}
	f.created = uint64(uptime.Nano() / int64(10*time.Millisecond))
	for _, d := range []string{f.dir, f.workspace} {
		if err := os.Mkdir(d, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	options := []string{
		"--unshare-user", "--unshare-pid", "--unshare-ipc", "--uid", "1000", "--gid", "1000", "--cap-drop", "ALL",
		"--die-with-parent", "--as-pid-1", "--new-session", "--clearenv", "--setenv", "PATH", "/usr/bin",
		"--ro-bind", "/usr", "/usr", "--symlink", "usr/bin", "/bin", "--symlink", "usr/lib", "/lib", "--symlink", "usr/lib64", "/lib64",
		"--proc", "/proc", "--dev", "/dev", "--tmpfs", "/tmp",
		"--bind-fd", "{fd:workspace}", "/workspace", "--ro-bind-fd", "{fd:shim}", "/.init", "--chdir", "/workspace",
	}
	f.spec = Spec{
		ID:   "ex_test",
		Argv: append([]string{bwrapPath, "--args", "{fd:args}", "--", "/.init", "init", "{fd:control}", "--"}, argv...),
		Files: []FileArg{
			{Name: "args", Args: options},
			{Name: "workspace", Path: f.workspace},
			{Name: "shim", Path: shimBinary},
		},
		Timeout: time.Minute,
		Grace:   300 * time.Millisecond,
		Drain:   300 * time.Millisecond,
	}
	if os.Getuid() == 0 {
		f.spec.Credential = &Credential{UID: testUID, GID: testGID}
		f.spec.StageDir = "/mnt"
		if err := os.Chown(f.workspace, testUID, testGID); err != nil {
			t.Fatal(err)
		}
	}
	return f
}

// useWorkspace replaces the workspace with dir.
func (f *fixture) useWorkspace(t testing.TB, dir string) {
	t.Helper()
	f.workspace, f.spec.Files[1].Path = dir, dir
	if c := f.spec.Credential; c != nil {
		if err := os.Chown(dir, int(c.UID), int(c.GID)); err != nil {
			t.Fatal(err)
		}
	}
}

// start starts the shim and makes sure that it is gone when the test ends.
func (f *fixture) start(t testing.TB) *Handle {
	t.Helper()
	h, err := Start(t.Context(), shimBinary, f.dir, f.spec)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx := waittest.Context(t)
		_ = h.Cancel(ctx, "the test is over")
		if _, err := h.Wait(ctx); err != nil && ctx.Err() != nil {
			t.Errorf("the shim outlives the test: %v", err)
		}
	})
	return h
}

func (f *fixture) run(t testing.TB) Exit {
	t.Helper()
	return wait(t, f.start(t))
}

// runToLimit runs the command until the time limit ends it. If the command has not
// created the file ready by then, it runs again with a longer limit.
func (f *fixture) runToLimit(t testing.TB, limit time.Duration, ready string) Exit {
	t.Helper()
	for f.spec.Timeout = limit; f.spec.Timeout < time.Minute; f.spec.Timeout *= 4 {
		exit := f.run(t)
		if _, err := os.Stat(filepath.Join(f.workspace, ready)); err == nil || exit.Kind != KindTimedOut {
			return exit
		}
		f.dir = t.TempDir()
	}
	t.Fatalf("the command never created %s", ready)
	return Exit{}
}

func wait(t testing.TB, h *Handle) Exit {
	t.Helper()
	ctx := waittest.Context(t)
	exit, err := h.Wait(ctx)
	if err != nil {
		t.Fatalf("wait: %v", err)
	}
	return exit
}

// output gives all that is kept of both streams.
func (f *fixture) output(t testing.TB) (stdout, stderr string) {
	t.Helper()
	out, errs, err := Summary(f.dir, 64<<20)
	if err != nil {
		t.Fatal(err)
	}
	return string(out.Head) + string(out.Tail), string(errs.Head) + string(errs.Tail)
}

// superviseAgain runs a further shim for dir to its end and gives what it said.
func superviseAgain(t testing.TB, dir string) string {
	t.Helper()
	out, _ := exec.CommandContext(t.Context(), shimBinary, "supervise", dir).CombinedOutput()
	return string(out)
}

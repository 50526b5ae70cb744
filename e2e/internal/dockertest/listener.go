// Package dockertest runs skerry docker, and Docker's own clients against it.
package dockertest

import (
	"cmp"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/tooltest"
	"skerry.internal/internal/testkit/waittest"
)

// These are made by deploy/scripts/setup.sh.
const (
	Programs = "/opt/skerry-tools/docker/bin"
	Python   = "/opt/skerry-tools/docker-sdk/bin/python"
)

// Listener is a skerry docker, and a user at a shell.
type Listener struct {
	T *testing.T
	// Dir is the working directory of scripts.
	Dir string
	// Env has all variables of the clients, including those that the listener printed.
	Env []string
	Log devtest.Output
	// UID is the user and group of the listener and its clients. With 0, they are the test's.
	UID int
	// Bin has the skerry that Start runs.
	Bin string

	own, args []string
	cmd       *exec.Cmd
}

// Home returns a home directory in which docker finds Compose. Its path is short enough for a socket.
func Home(t *testing.T) string {
	t.Helper()
	devtest.RequireOffline(t)
	tooltest.Require(t, "docker")
	home := TempDir(t, 0)
	must(t, os.MkdirAll(home+"/.docker/cli-plugins", 0o755))
	must(t, os.Symlink(Programs+"/docker-compose", home+"/.docker/cli-plugins/docker-compose"))
	return home
}

// Listen starts a listener for the cluster that env names. It ends with the test.
func Listen(t *testing.T, env []string, args ...string) *Listener {
	t.Helper()
	return ListenAs(t, 0, env, args...)
}

// ListenAs is Listen for the user uid, who owns Dir. Only root can give another value than 0.
func ListenAs(t *testing.T, uid int, env []string, args ...string) *Listener {
	t.Helper()
	l := newShell(t, uid, env)
	l.args = append([]string{"docker", "--json", "--name", "test"}, args...)
	t.Cleanup(func() {
		if l.cmd != nil {
			_, _, _ = l.run("sh", "-c", "docker ps -aq | xargs -r docker rm -f") // the test may have ended the cluster
			l.Kill()
		}
		if t.Failed() {
			t.Logf("skerry docker said:\n%s", l.Log.String())
		}
	})
	l.Start()
	return l
}

// WithoutListener returns a user who runs the wrappers.
func WithoutListener(t *testing.T, env ...string) *Listener {
	t.Helper()
	l := newShell(t, 0, env)
	l.Env = l.own
	return l
}

// newShell prepares the clients, which have no server yet.
func newShell(t *testing.T, uid int, env []string) *Listener {
	t.Helper()
	home := Home(t)
	give(t, home, uid)
	l := &Listener{T: t, Dir: TempDir(t, uid), UID: uid, Bin: binDirOf(t, uid)}
	l.own = append([]string{"HOME=" + home, "SKERRY_CONTEXT=" + home + "/context.json", "PATH=" + Programs + ":" + l.Bin + ":/usr/bin:/bin", "PYTHONDONTWRITEBYTECODE=1"}, env...)
	return l
}

// In returns the same user's shell for a subtest, in a new directory. It cannot start or end the listener.
func (l *Listener) In(t *testing.T) *Listener {
	return &Listener{T: t, Dir: TempDir(t, l.UID), Env: slices.Clone(l.Env), UID: l.UID}
}

// Start starts the listener again after Kill or Stop.
func (l *Listener) Start() {
	l.T.Helper()
	cmd := exec.Command(filepath.Join(l.Bin, "skerry"), l.args...)
	cmd.Env, cmd.Stderr = l.own, &l.Log
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: credential(l.UID)}
	out, err := cmd.StdoutPipe()
	must(l.T, err)
	must(l.T, cmd.Start())
	l.cmd = cmd
	var printed map[string]string
	if err := json.NewDecoder(out).Decode(&printed); err != nil || printed["DOCKER_HOST"] == "" {
		l.Kill()
		l.T.Fatalf("skerry docker printed %v: %v", printed, err)
	}
	l.Env = slices.Clone(l.own)
	for name, value := range printed {
		l.Env = append(l.Env, name+"="+value)
	}
}

// Kill ends the listener as a crash would.
func (l *Listener) Kill() { _ = l.end(syscall.SIGKILL) }

// Stop ends it with SIGTERM.
func (l *Listener) Stop() {
	l.T.Helper()
	must(l.T, l.end(syscall.SIGTERM))
}

func (l *Listener) end(signal syscall.Signal) error {
	cmd := l.cmd
	l.cmd = nil
	_ = cmd.Process.Signal(signal) // Wait reports an earlier exit
	return cmd.Wait()
}

// Command prepares a client, which ends with its children when ctx does.
func (l *Listener) Command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "env", args...)
	cmd.Dir, cmd.Env, cmd.WaitDelay = l.Dir, l.Env, time.Minute
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Credential: credential(l.UID)}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// run gives up before the test's deadline, so that a script that hangs shows its output.
func (l *Listener) run(args ...string) (stdout, stderr string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), waittest.Limit(l.T))
	defer cancel()
	var said strings.Builder
	cmd := l.Command(ctx, args...)
	cmd.Stderr = &said
	out, err := cmd.Output()
	return string(out), said.String(), err
}

// Run runs a program that must succeed, and returns its trimmed standard output.
func (l *Listener) Run(args ...string) string {
	l.T.Helper()
	stdout, stderr, err := l.run(args...)
	if err != nil {
		l.T.Fatalf("%s: %v\n%s%s", args[0], err, stdout, stderr)
	}
	return strings.TrimSpace(stdout)
}

const prelude = `umask 022; trap 'echo "line $LINENO failed: $BASH_COMMAND" >&2' ERR; ` +
	`fails() { local out; if out=$("$@" 2>&1); then return 1; else echo "$? $out"; fi; }; `

// Shell is Run for a bash script. In it, "fails COMMAND" prints the exit code and the output of a command that must fail.
func (l *Listener) Shell(script string) string {
	l.T.Helper()
	return l.Run("bash", "-euo", "pipefail", "-c", prelude+script)
}

// Expect runs a script whose output must have the parts, in order. See devtest.WithoutColdWaits for what it ignores.
func (l *Listener) Expect(script string, parts ...string) {
	l.T.Helper()
	devtest.WantInOrder(l.T, script, devtest.WithoutColdWaits(l.Shell(script)+"\n"), parts...)
}

// Python is Run for a file of the test's package, with Docker's SDK.
func (l *Listener) Python(file string, args ...string) string {
	l.T.Helper()
	file, err := filepath.Abs(file)
	must(l.T, err)
	if l.UID != 0 {
		file = copyFor(l.T, l.UID, file)
	}
	return l.Run(append([]string{Python, file}, args...)...)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// binDir also serves the packages that do not use devtest.Main.
func binDir() string {
	dir, _ := filepath.Abs(cmp.Or(devtest.BinDir, os.Getenv("SKERRY_BIN"), "../../bin")) // the start reports a wrong one
	return dir
}

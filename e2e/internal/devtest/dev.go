package devtest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/sandbox/sandboxtest"
)

// WithEachBackend runs a test against skerry dev with the given runner configuration.
// make test samples one backend.
func WithEachBackend(t *testing.T, config string, test func(*testing.T, *Dev)) {
	tests := map[string]func(*testing.T){
		"bubblewrap": func(t *testing.T) {
			test(t, NewWith(t, []string{"--runner-config", WriteFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), config)}))
		},
		"containerd": func(t *testing.T) {
			d, ctrd := NewContainerdDev(t, config)
			test(t, d)
			NoContainers(d, ctrd)
		},
	}
	for _, name := range suitetest.Sample(t, 1, []string{"bubblewrap", "containerd"}) {
		t.Run(name, tests[name])
	}
}

// NewContainerdDev starts skerry dev with sandboxes of a containerd of its own.
func NewContainerdDev(t *testing.T, more string) (*Dev, *sandboxtest.Containerd) {
	t.Helper()
	c := sandboxtest.StartContainerd(t)
	file := WriteFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"),
		fmt.Sprintf("sandbox: {backends: [containerd], containerd: {address: %q}}\n%s", c.Address, more))
	return NewWith(t, []string{"--runner-config", file}), c
}

func NoContainers(d *Dev, c *sandboxtest.Containerd) {
	d.T.Helper()
	d.Eventually("no container is left", func() bool {
		return c.Ctr("skerry", "containers", "list", "-q") == "" && len(c.Shims()) == 0
	})
}

func (d *Dev) RequireCgroups() {
	d.T.Helper()
	if !strings.Contains(d.Said(`msg=sandbox .*tier=(\S+)`)[1], "cgroup") {
		if os.Getenv("SKERRY_REQUIRE_PROBES") != "" && os.Geteuid() == 0 {
			d.T.Fatal("no writable cgroups here, though they are required")
		}
		d.T.Skip("this host has no writable cgroups: nothing can hold the memory of an execution")
	}
}

// Dev is one skerry dev with its data directory.
type Dev struct {
	T     testing.TB
	Dir   string
	Extra []string // environment of the daemon
	Args  []string // more of its arguments
	// Wrapper is a command that executes the daemon.
	Wrapper []string
	// Suffix makes the names of agents unique on the shared daemon.
	Suffix string
	Cmd    *exec.Cmd
	Log    Output
	Ready  struct {
		Endpoint, Token, MetricsURL, E2BURL string
		PID                                 int
	}
}

// New starts skerry dev. Its data lies below a directory that sandbox users
// cannot enter, as below /root.
func New(t testing.TB, env ...string) *Dev {
	t.Helper()
	return NewWith(t, nil, env...)
}

func NewWith(t testing.TB, args []string, env ...string) *Dev {
	t.Helper()
	return NewUnder(t, nil, args, env...)
}

func NewUnder(t testing.TB, wrapper, args []string, env ...string) *Dev {
	t.Helper()
	sandboxtest.RequireBwrap(t)
	d := &Dev{T: t, Wrapper: wrapper, Args: args, Extra: env, Dir: filepath.Join(t.TempDir(), "private")}
	if err := os.Mkdir(d.Dir, 0o700); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.end)
	d.Start()
	return d
}

// end kills the daemon, removes its data, and prints its log if the test has failed.
func (d *Dev) end() {
	d.Kill()
	d.RemoveData(d.Dir)
	if d.T.Failed() {
		d.T.Logf("skerry dev said:\n%s", d.Log.String())
	}
}

// RemoveData ends the supervisors of killed daemons, and removes their directory, in which
// probes may still create files. The cleanup of t.TempDir reports any other error.
func (d *Dev) RemoveData(dir string) {
	d.T.Helper()
	d.Eventually("nothing writes to "+dir, func() bool {
		return !errors.Is(removeData(dir), syscall.ENOTEMPTY)
	})
}

func (d *Dev) Env() []string {
	return append(os.Environ(), "SKERRY_CONTEXT="+filepath.Join(d.Dir, "context.json"))
}

func (d *Dev) Start() {
	d.T.Helper()
	file := filepath.Join(d.Dir, "ready.json")
	_ = os.Remove(file)
	d.Cmd = exec.Command(filepath.Join(BinDir, "skerry"), "dev", "--data", filepath.Join(d.Dir, "data"), "--listen", "127.0.0.1:0", "--ready-file", file)
	d.Cmd.Args = append(d.Cmd.Args, d.Args...)
	if len(d.Wrapper) > 0 {
		d.Cmd = exec.Command(d.Wrapper[0], slices.Concat(d.Wrapper[1:], d.Cmd.Args)...)
	}
	d.Cmd.Env = append(d.Env(), d.Extra...)
	d.Cmd.Stderr = &d.Log
	if err := d.Cmd.Start(); err != nil {
		d.T.Fatal(err)
	}
	d.UntilStarted(d.Cmd, "skerry dev is ready", func() bool {
		b, err := os.ReadFile(file)
		if errors.Is(err, fs.ErrNotExist) {
			return false
		}
		if err == nil {
			err = json.Unmarshal(b, &d.Ready)
		}
		if err != nil {
			d.T.Fatal(err)
		}
		return true
	})
}

// Said waits for a match in the daemon's log, which may come after what it tells of.
func (d *Dev) Said(pattern string) (match []string) {
	d.T.Helper()
	re := regexp.MustCompile(pattern)
	d.Eventually("the log has "+pattern, func() bool {
		match = re.FindStringSubmatch(d.Log.String())
		return match != nil
	})
	return match
}

// Kill ends the daemon as a crash would.
func (d *Dev) Kill() {
	if d.Cmd == nil {
		return
	}
	_ = d.Cmd.Process.Kill()
	_ = d.Cmd.Wait()
	d.Cmd = nil
}

// Stop ends it in order.
func (d *Dev) Stop() {
	d.T.Helper()
	_ = d.Cmd.Process.Signal(syscall.SIGTERM)
	if err := d.Cmd.Wait(); err != nil {
		d.T.Fatalf("skerry dev: %v\n%s", err, d.Log.String())
	}
	d.Cmd = nil
}

// Eventually waits for something that no event tells of from outside.
func (d *Dev) Eventually(what string, ok func() bool) {
	d.T.Helper()
	waittest.For(d.T, what, d.withLog(ok))
}

// UntilStarted is Eventually for something that needs a process. It fails as soon as that has exited.
func (d *Dev) UntilStarted(cmd *exec.Cmd, what string, ok func() bool) {
	d.T.Helper()
	waittest.WhileRunning(d.T, cmd.Process, what, d.withLog(ok))
}

func (d *Dev) withLog(ok func() bool) func() error {
	return func() error {
		if !ok() {
			return logError{&d.Log}
		}
		return nil
	}
}

// logError copies a log only when it is printed.
type logError struct{ log *Output }

func (e logError) Error() string { return "the log has:\n" + e.log.String() }

const OrdinaryUID = 54377

// NewSingleIDDev starts a daemon that is not root and has no subuid range.
func NewSingleIDDev(t *testing.T, wrapper []string, args ...string) *Dev {
	t.Helper()
	if os.Getuid() != 0 {
		t.Skip("not root: all tests run as an ordinary user already")
	}
	dir, err := os.MkdirTemp("", "ordinary")
	if err != nil {
		t.Fatal(err)
	}
	install := fmt.Sprintf(`cp --remove-destination "${1%%/*}"/skerry "${1%%/*}"/skerry-dev "${1%%/*}"/runnerd-shim "$0" && chown %[1]d "$0" && shift && umask 077 &&
		exec setpriv --reuid %[1]d --regid %[1]d --clear-groups "$0/skerry" "$@"`, OrdinaryUID)
	d := &Dev{T: t, Dir: dir, Wrapper: append(wrapper, "sh", "-c", install, dir), Args: args}
	t.Cleanup(d.end)
	d.Start()
	return d
}

// Signal makes a file that a command waits for, in every workspace. It does
// what a sleep of the command would do, however slow the machine is.
func (d *Dev) Signal(name string) {
	d.T.Helper()
	trees, err := filepath.Glob(filepath.Join(d.Dir, "data", "runner", "workspaces", "*", "tree"))
	if err != nil || len(trees) == 0 {
		d.T.Fatalf("workspaces %v, %v", trees, err)
	}
	for _, tree := range trees {
		if err := os.WriteFile(filepath.Join(tree, name), nil, 0o644); err != nil {
			d.T.Fatal(err)
		}
	}
}

// shared is the daemon behind Shared. Main ends it.
var shared struct {
	sync.Mutex
	Dev
	users int
}

// Shared is like New, for a test that neither restarts nor reconfigures the daemon
// and looks only at its own work, through the API. The test's admin is an agent of its own.
func Shared(t *testing.T) *Dev {
	t.Helper()
	sandboxtest.RequireBwrap(t)
	shared.Lock()
	defer shared.Unlock()
	if shared.Cmd == nil {
		dir, err := os.MkdirTemp("", "skerry-shared-")
		if err != nil {
			t.Fatal(err)
		}
		shared.T, shared.Dir, shared.Extra = t, dir, []string{"SKERRY_RUNNERD_SLOTS=256"}
		shared.Start()
	}
	shared.users++
	d := &Dev{T: t, Ready: shared.Ready, Suffix: fmt.Sprint("-", shared.users)}
	res, err := d.Admin().Tokens.CreateToken(context.Background(), connect.NewRequest(&skerryv1.CreateTokenRequest{Role: skerryv1.RoleAdmin, Subject: "admin" + d.Suffix}))
	if err != nil {
		t.Fatal(err)
	}
	d.Ready.Token = res.Msg.Secret
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the shared skerry dev said:\n%s", shared.Log.String())
		}
	})
	return d
}

func endSharedDev() {
	shared.Kill()
	if shared.Dir != "" {
		_ = removeData(shared.Dir)
	}
}

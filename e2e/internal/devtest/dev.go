package devtest

import (
	"cmp"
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
	Ready  Ready

	// singleID is set if the wrapper only changes to an ordinary user.
	singleID bool
	// gated is set under a condition.
	gated *gatedDev
}

// Ready is what skerry dev reports when it accepts calls.
type Ready struct {
	Endpoint, Token, MetricsURL, E2BURL string
	PID                                 int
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
	if activeCondition != "" {
		d.startGated()
		return
	}
	ready, err := d.launch(nil, nil, nil)
	if err != nil {
		d.T.Fatal(err)
	}
	d.Ready = ready
}

// launch starts the daemon and waits until it is ready. The wrapper goes around the test's, and the arguments and variables override the test's.
func (d *Dev) launch(wrapper, args, env []string) (ready Ready, err error) {
	file := filepath.Join(d.Dir, "ready.json")
	_ = os.Remove(file)
	argv := slices.Concat(wrapper, d.Wrapper,
		[]string{filepath.Join(BinDir, "skerry"), "dev", "--data", filepath.Join(d.Dir, "data"), "--listen", "127.0.0.1:0", "--ready-file", file}, d.Args, args)
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env = slices.Concat(d.Env(), d.Extra, env)
	cmd.Stderr = &d.Log
	if err := cmd.Start(); err != nil {
		return ready, err
	}
	d.Cmd = cmd
	var text []byte
	late := waittest.Poll(d.T, func() error {
		if text, err = os.ReadFile(file); errors.Is(err, fs.ErrNotExist) && !waittest.Exited(cmd.Process) {
			return err
		}
		return nil
	})
	if err := cmp.Or(late, err); err != nil {
		return ready, fmt.Errorf("skerry dev did not become ready: %w\n%s", err, d.Log.String())
	}
	return ready, json.Unmarshal(text, &ready)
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
	defer d.gated.holdForEnd()()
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
	defer d.gated.holdForEnd()()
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
	d := &Dev{T: t, Dir: dir, Wrapper: append(wrapper, asOrdinaryUser(dir)...), Args: args, singleID: len(wrapper) == 0}
	t.Cleanup(d.end)
	d.Start()
	return d
}

// asOrdinaryUser returns a wrapper that gives a directory to OrdinaryUID, and runs a copy of the program there.
func asOrdinaryUser(dir string) []string {
	return []string{"sh", "-c", fmt.Sprintf(`cp --remove-destination "$1" "${1%%/*}"/skerry-dev "${1%%/*}"/runnerd-shim "$0" && chown %[1]d "$0" &&
		program=$0/${1##*/} && shift && umask 077 && exec setpriv --reuid %[1]d --regid %[1]d --clear-groups "$program" "$@"`, OrdinaryUID), dir}
}

// Signal makes a file that a command waits for, in every workspace. It does
// what a sleep of the command would do, however slow the machine is.
func (d *Dev) Signal(name string) {
	d.T.Helper()
	trees, err := filepath.Glob(filepath.Join(d.Dir, "data", "runner", "workspaces", "*", "tree"))
	if d.gated != nil && d.gated.away != nil && d.gated.away.second != nil {
		defer d.gated.hold()()
		trees, err = d.gated.away.trees()
	}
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

// sharedSlots lets the tests of a package run their commands concurrently.
const sharedSlots = "SKERRY_RUNNERD_SLOTS=256"

// Shared is like New, for a test that neither restarts nor reconfigures the daemon
// and looks only at its own work, through the API. The test's admin is an agent of its own.
// Under a condition, the test has the daemon to itself, so that other tests' calls do not change what happens to it.
func Shared(t *testing.T) *Dev {
	t.Helper()
	if activeCondition != "" {
		return asOwnAdmin(t, New(t, sharedSlots).Ready, "-1")
	}
	sandboxtest.RequireBwrap(t)
	shared.Lock()
	defer shared.Unlock()
	if shared.Cmd == nil {
		dir, err := os.MkdirTemp("", "skerry-shared-")
		if err != nil {
			t.Fatal(err)
		}
		shared.T, shared.Dir, shared.Extra = t, dir, []string{sharedSlots}
		shared.Start()
	}
	shared.users++
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the shared skerry dev said:\n%s", shared.Log.String())
		}
	})
	return asOwnAdmin(t, shared.Ready, fmt.Sprint("-", shared.users))
}

// asOwnAdmin returns a daemon's API with a new admin's token.
func asOwnAdmin(t *testing.T, daemon Ready, suffix string) *Dev {
	t.Helper()
	d := &Dev{T: t, Ready: daemon, Suffix: suffix}
	res, err := d.Admin().Tokens.CreateToken(context.Background(), connect.NewRequest(&skerryv1.CreateTokenRequest{Role: skerryv1.RoleAdmin, Subject: "admin" + d.Suffix}))
	if err != nil {
		t.Fatal(err)
	}
	d.Ready.Token = res.Msg.Secret
	return d
}

func endSharedDev() {
	shared.Kill()
	if shared.Dir != "" {
		_ = removeData(shared.Dir)
	}
}

package layer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/suitetest"
)

const (
	testFirstID = 1 << 30
	testUser    = 65534
	// asUser is set when the tests run again as an ordinary user with a subuid range.
	asUser = "LAYER_TEST_USER"
)

// TestMain lets the test binary stand in for the shim and for an instance's processes.
func TestMain(m *testing.M) {
	roles := map[string]func([]string) error{"layer": Main, "mount": mountAndRun, "act": act, "user": becomeUser}
	if len(os.Args) < 2 || roles[os.Args[1]] == nil {
		os.Exit(m.Run())
	}
	if err := roles[os.Args[1]](os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// mountAndRun mounts a root as the supervisor does, and runs an action in it as its root user.
func mountAndRun(args []string) error {
	runtime.LockOSThread()
	var r Root
	if err := errors.Join(json.Unmarshal([]byte(args[0]), &r), unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")); err != nil {
		return err
	}
	if err := errors.Join(r.Mount(), os.Chdir(r.Path())); err != nil {
		return err
	}
	cmd := exec.Command("/proc/self/exe", append([]string{"act"}, args...)...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = os.Stdout, os.Stderr, &syscall.SysProcAttr{}
	if r.Privileged {
		r.IDs.Apply(cmd.SysProcAttr)
	}
	return cmd.Run()
}

func act(args []string) error {
	var r Root
	if err := json.Unmarshal([]byte(args[0]), &r); err != nil {
		return err
	}
	return map[string]func() error{"list": list, "change": func() error { return change(r) }, "nest": nest, "rearrange": rearrange}[args[1]]()
}

// inside runs an action in the mounted root and returns its output.
func inside(t *testing.T, r Root, action string) string {
	t.Helper()
	encoded, err := json.Marshal(r)
	must(t, err)
	var out bytes.Buffer
	cmd := exec.CommandContext(t.Context(), r.Shim, "mount", string(encoded), action)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = &out, &out, &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS}
	if r.Privileged {
		must(t, cmd.Start())
	} else {
		must(t, r.IDs.Start(t.Context(), cmd))
	}
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%s: %v: %s", action, err, &out)
	}
	return out.String()
}

// site is a probed host and a directory on it.
type site struct {
	Host
	dir  string
	next *atomic.Int64
}

func (s site) newDir() string { return filepath.Join(s.dir, fmt.Sprint(s.next.Add(1))) }

// everywhere runs a test with each method, with a range of ids and with one.
func everywhere(t *testing.T, test func(*testing.T, site)) {
	t.Parallel()
	self, err := os.Executable()
	must(t, err)
	choices := []Options{{Method: Overlay}, {Method: FUSE}, {Method: Copy}}
	if os.Geteuid() == 0 {
		choices = append(choices, Options{Method: Overlay, Sharing: Unshared})
	}
	for _, choice := range choices {
		method := choice.Method
		for _, single := range []bool{false, true} {
			t.Run(strings.TrimSuffix(fmt.Sprintf("%s,single=%t,%s", method, single, choice.Sharing), ","), func(t *testing.T) {
				dir := filepath.Join(t.TempDir(), `odd, a\ "b"`)
				if method != FUSE { // it cannot use a path with a colon
					dir += ":c"
				}
				must(t, os.Mkdir(dir, 0o700))
				h, err := Probe(t.Context(), Options{Shim: self, Dir: dir, Method: method, Sharing: choice.Sharing, Single: single, FirstID: testFirstID})
				suitetest.Require(t, string(method), err)
				if h.IDs.Ranged() == single && (single || h.Privileged || os.Getenv(asUser) != "") {
					t.Fatalf("the probe chose %+v", h.IDs)
				}
				if h.Privileged && choice == (Options{Method: Overlay}) && h.Sharing != Metacopy {
					t.Fatalf("the probe chose the sharing %s", h.Sharing)
				}
				t.Cleanup(func() { must(t, Root{Host: h, Dir: dir}.Remove(context.Background())) })
				test(t, site{Host: h, dir: dir, next: new(atomic.Int64)})
			})
		}
	}
}

//skerry:test slow
func TestAsAnOrdinaryUser(t *testing.T) {
	t.Parallel()
	if os.Getenv(asUser) != "" {
		removeFilesOfTheRange(t)
		return
	}
	if os.Geteuid() != 0 {
		t.Skip("the other tests already run as an ordinary user")
	}
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "user")
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	cmd.Env = append(os.Environ(), asUser+"=1", "TMPDIR=/tmp", "SKERRY_REQUIRE_PROBES=1")
	out, err := cmd.CombinedOutput()
	if err != nil || !strings.Contains(string(out), "--- PASS: TestDiffReproducesTheRoot/overlay,single=false") {
		t.Fatalf("%v: %s", err, out)
	}
}

// becomeUser gives a user its own /tmp, subuid range and FUSE node, and runs the tests as that user.
func becomeUser([]string) error {
	self, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		return err
	}
	const fuseMajor, fuseMinor = 10, 229
	unix.Umask(0)
	if err := errors.Join(unix.Mount("tmpfs", "/tmp", "tmpfs", 0, "mode=1777"), os.WriteFile("/tmp/test", self, 0o755),
		os.WriteFile("/tmp/subid", fmt.Appendf(nil, "other:100000:65536\n%d:%d:65536\n", testUser, testFirstID), 0o644),
		unix.Mknod("/tmp/fuse", unix.S_IFCHR|0o666, int(unix.Mkdev(fuseMajor, fuseMinor))), os.Chdir("/tmp")); err != nil {
		return err
	}
	for target, source := range map[string]string{"/etc/subuid": "/tmp/subid", "/etc/subgid": "/tmp/subid", "/dev/fuse": "/tmp/fuse"} {
		if err := unix.Mount(source, target, "", unix.MS_BIND, ""); err != nil {
			return fmt.Errorf("%s: %w", target, err)
		}
	}
	unix.Umask(0o022)
	if err := errors.Join(syscall.Setgroups(nil), syscall.Setgid(testUser), syscall.Setuid(testUser)); err != nil {
		return err
	}
	return syscall.Exec("/tmp/test", []string{"/tmp/test", "-test.v", "-test.skip=^Fuzz"}, os.Environ())
}

package sandbox

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/sandbox/sandboxtest"
	"skerry.internal/sandbox/supervisor"
)

// withSubIDs is set when the tests run as an ordinary user with a subuid range and /dev/fuse.
const withSubIDs = "SKERRY_TEST_SUBIDS"

// TestInstancesAsAnOrdinaryUser gives the user its range and FUSE node in a private mount namespace.
//
//skerry:test slow
func TestInstancesAsAnOrdinaryUser(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("not root: all tests run as an ordinary user already")
	}
	t.Parallel()
	cmd := exec.CommandContext(t.Context(), "unshare", "--mount", "sh", "-ec", `
		exec 3<"$1" 4<"$2"
		mount -t tmpfs none /tmp && cd /tmp
		cat <&3 >test; cat <&4 >shim; exec 3<&- 4<&-; chmod 755 test shim
		echo 65534:1073741824:65536 >subid; mknod -m 666 fuse c 10 229
		mount --bind subid /etc/subuid; mount --bind subid /etc/subgid; mount --bind fuse /dev/fuse
		exec setpriv --reuid 65534 --regid 65534 --clear-groups ./test -test.v -test.run 'TestInstance[^s]|I7Instance|ReadOnlyImage'`, "sh", os.Args[0], shimBinary)
	cmd.Env = append(os.Environ(), withSubIDs+"=1", "TMPDIR=/tmp", "SKERRY_TEST_SHIM=/tmp/shim")
	out, err := cmd.CombinedOutput()
	if err != nil || !bytes.Contains(out, []byte("--- PASS: TestInstanceRoot/fuse-overlayfs,range")) {
		t.Fatalf("%v: %s", err, out)
	}
}

var instanceImage = sandboxtest.Image{
	Programs: strings.Fields("bash sh cat ls id stat chown mkdir rm mv sleep setsid grep head tail cut find readlink env mount unshare mknod dmesg tty true yes ln chmod"),
	Files: map[string]string{
		"etc/passwd":   "root:x:0:0::/root:/bin/bash\napp:x:1234:1235::/home/app:/bin/sh\n",
		"etc/group":    "root:x:0:\napp:x:1235:\nstaff:x:50:other,app\n",
		"srv/old/file": "old\n",
	},
	Entries: []tar.Header{{Name: "root/", Typeflag: tar.TypeDir, Mode: 0o700}},
}

// machine is a running instance.
type machine struct {
	*world
	supervisor.Instance
	root layer.Root
}

// newRoot unpacks an image for a method and a kind of ids.
func (w *world) newRoot(t *testing.T, image sandboxtest.Image, method layer.Method, single bool) layer.Root {
	t.Helper()
	dir := privateDir(t)
	host, err := layer.Probe(t.Context(), layer.Options{Shim: shimBinary, Dir: dir, Method: method, Single: single, FirstID: 1 << 30, IDCount: 1 << 24})
	suitetest.Require(t, string(method), err)
	t.Cleanup(func() {
		if err := (layer.Root{Host: host, Dir: dir}).Remove(context.Background()); err != nil {
			t.Error(err)
		}
	})
	root := layer.Root{Host: host, Dir: filepath.Join(dir, "layer"), Lower: []string{filepath.Join(dir, "image")}}
	if _, err = host.Unpack(t.Context(), root.Lower[0], bytes.NewReader(image.Layer(t)), layer.Size{Bytes: 1 << 30, Inodes: 1 << 20}); err == nil {
		_, err = root.Create(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	return root
}

func (w *world) startInstance(t *testing.T, root layer.Root, change func(*Policy)) machine {
	t.Helper()
	policy := w.policy
	policy.Workspace, policy.Cwd, policy.Serve, policy.Root = "", "/task/dir", true, &Root{Layer: &root, Env: []string{"FROM_IMAGE=1"}}
	if change != nil {
		change(&policy)
	}
	m := machine{w, supervisor.Instance{Handle: w.begin(t, policy, func(_ string, s *supervisor.Spec) { s.Timeout = time.Hour }).Handle}, root}
	t.Cleanup(func() { m.stop(t) })
	if err := m.AwaitStart(t.Context()); err != nil {
		exit, _ := m.Wait(t.Context())
		t.Fatalf("%v: %+v", err, exit)
	}
	return m
}

func (m machine) stop(t *testing.T) supervisor.Exit {
	t.Helper()
	ctx := waittest.Context(t)
	if err := m.Cancel(ctx, "the test is over"); err != nil {
		t.Error(err)
	}
	exit, err := m.Wait(ctx)
	if err != nil {
		t.Error(err)
	}
	return exit
}

// perRoot runs a test with every method and kind of ids that this user can have.
// make test samples two, except for TestInstanceRoot.
func perRoot(t *testing.T, test func(*testing.T, *world, layer.Root)) {
	w, full := newWorld(t, nil), os.Getuid() == 0 || os.Getenv(withSubIDs) != ""
	tests := map[string]func(*testing.T){}
	for _, method := range []layer.Method{layer.Overlay, layer.FUSE, layer.Copy} {
		for _, ids := range []string{"range", "single"} {
			if full || ids == "single" && method != layer.FUSE {
				tests[fmt.Sprintf("%s,%s", method, ids)] = func(t *testing.T) { test(t, w, w.newRoot(t, instanceImage, method, ids == "single")) }
			}
		}
	}
	names := slices.Sorted(maps.Keys(tests))
	if t.Name() != "TestInstanceRoot" {
		names = suitetest.Sample(t, 2, names)
	}
	for _, name := range names {
		t.Run(name, tests[name])
	}
}

func newMachine(t *testing.T, change func(*Policy)) machine {
	t.Helper()
	w := newWorld(t, nil)
	return w.startInstance(t, w.newRoot(t, instanceImage, "", false), change)
}

func (m machine) launch(t *testing.T, script string, change func(*supervisor.Spec)) *begun {
	t.Helper()
	spec := supervisor.Spec{Timeout: time.Minute, Grace: 100 * time.Millisecond, Command: &supervisor.Command{Args: []string{"bash", "-c", script}, Shell: true}}
	if change != nil {
		change(&spec)
	}
	h, err := m.Start(t.Context(), privateDir(t), spec)
	if err != nil {
		t.Fatal(err)
	}
	return &begun{h, "", m.world}
}

func (m machine) expect(t *testing.T, user, script, want string) {
	t.Helper()
	r := m.launch(t, script, func(s *supervisor.Spec) { s.Command.User = user }).end(t)
	if r.stdout != want || r.Code == nil || *r.Code != 0 {
		t.Errorf("%s\n got %q\nwant %q\n%s%+v", script, r.stdout, want, r.stderr, r.Exit)
	}
}

// sleepers prints the arguments of the instance's sleep processes.
const sleepers = `for p in /proc/[0-9]*; do mapfile -d '' a <$p/cmdline && [ "${a[0]}" = sleep ] && echo ${a[1]}; done 2>/dev/null; true`

// await waits until a script succeeds.
func (m machine) await(t *testing.T, script string) {
	t.Helper()
	m.expect(t, "", "until ("+script+") &>/dev/null; do read -t 0.01 <> <(:); done; true", "")
}

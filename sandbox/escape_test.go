package sandbox

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/sandbox/sandboxtest"
)

// I7: what the daemon's user owns stays closed, even inside the workspace.
//
//skerry:test slow
func TestI7DaemonsFileInTheWorkspace(t *testing.T) {
	perBackend(t, func(t *testing.T, open opener) {
		if os.Getuid() != 0 {
			t.Skip("needs root: an ordinary daemon and its agents have the same uid")
		}
		w := open(t, nil)
		if err := os.WriteFile(filepath.Join(w.workspace, "secret"), []byte("secret"), 0o600); err != nil {
			t.Fatal(err)
		}
		r := w.shell(t, "cat secret; echo x >> secret; ls -l secret | cut -d' ' -f3; rm -f secret; ln -s /etc/shadow link; cat link")
		if strings.Contains(r.stdout+r.stderr, "root:") || strings.HasPrefix(r.stdout, "secret") || strings.Count(r.stderr, "secret: Permission denied") != 2 {
			t.Errorf("stdout %q, stderr %q", r.stdout, r.stderr)
		}
	})
}

// Calls that a shell can't make, through Python.
//
//skerry:test slow
func TestSystemCallsRefused(t *testing.T) {
	perBackend(t, func(t *testing.T, open opener) {
		if _, err := exec.LookPath("python3"); err != nil {
			sandboxtest.Require(t, err)
		}
		w := open(t, nil)
		r := w.run(t, "python3", "-c", `
import ctypes, os, socket, errno
libc = ctypes.CDLL(None, use_errno=True)
def call(name, *args):
    ctypes.set_errno(0)
    r = libc.syscall(*args)
    print(name, "allowed" if r >= 0 else errno.errorcode[ctypes.get_errno()])
m = os.uname().machine
nr = (dict(ptrace=101, bpf=321, keyctl=250, perf=298, uring=425, uffd=323, clone3=435, open_tree=428, personality=135, kexec=246, unshare=272)
      if m == "x86_64" else
      dict(ptrace=117, bpf=280, keyctl=219, perf=241, uring=425, uffd=282, clone3=435, open_tree=428, personality=92, kexec=104, unshare=97))
call("ptrace", nr["ptrace"], 16, 1, 0, 0)
call("bpf", nr["bpf"], 0, 0, 0)
call("keyctl", nr["keyctl"], 0, -3, 1)
call("perf", nr["perf"], 0, 0, -1, -1, 0)
call("uring", nr["uring"], 1, 0)
call("uffd", nr["uffd"], 1)
call("clone3", nr["clone3"], 0, 0)
call("open_tree", nr["open_tree"], -100, b"/", 1)
call("personality", nr["personality"], 0x40000)
call("personality query", nr["personality"], 0xffffffff)
call("kexec", nr["kexec"], 0, 0, 0, 0)
call("newuser", nr["unshare"], 0x10000000)
call("future", 480)
for name, args in dict(packet=(17, 3), vsock=(40, 1), alg=(38, 5), audit=(16, 3, 9), route=(16, 3, 0), unix=(1, 1), inet=(2, 1)).items():
    try:
        socket.socket(*args).close(); print(name, "allowed")
    except OSError as e:
        print(name, errno.errorcode[e.errno])
`)
		want := `ptrace EPERM
bpf EPERM
keyctl EPERM
perf EPERM
uring EPERM
uffd EPERM
clone3 ENOSYS
open_tree EPERM
personality EPERM
personality query allowed
kexec EPERM
newuser EPERM
future ENOSYS
packet EAFNOSUPPORT
vsock EAFNOSUPPORT
alg EAFNOSUPPORT
audit EPROTONOSUPPORT
route allowed
unix allowed
inet allowed
`
		if r.stdout != want {
			t.Errorf("got:\n%s\nwant:\n%s\n%s", r.stdout, want, r.stderr)
		}
	})
}

// F22: the user, time zones, locales and certificates are there.
//
//skerry:test slow
func TestF22PeopleExpectThese(t *testing.T) {
	perBackend(t, func(t *testing.T, open opener) {
		w := open(t, nil)
		r := w.shell(t, `
id -un; id -u; echo $HOME; cd ~ && touch x && pwd; cd /workspace; whoami
date -d @0 +%Z; TZ=Asia/Shanghai date -d @0 +%H
locale 2>/dev/null | grep -c C.UTF-8 | grep -q . && echo locale
[ ! -e /usr/share/ca-certificates ] || ls /etc/ssl/certs | head -1 | grep -c .
getent hosts localhost | grep -c localhost
touch /tmp/a /var/tmp/b /dev/shm/c /run/d && echo writable
python3 -c 'import ssl, tempfile, multiprocessing; tempfile.mkdtemp(); multiprocessing.Semaphore(); print("python")' 2>&1
`)
		for _, want := range []string{"agent\n1000\n/home/agent\n/home/agent\nagent\n", "\n08\n", "locale", "writable", "python"} {
			if !strings.Contains(r.stdout, want) {
				t.Errorf("no %q in %q (%s)", want, r.stdout, r.stderr)
			}
		}
	})
}

// F21: a full /tmp is ENOSPC, not an end by lack of memory, and no other
// place of the sandbox grows without a limit.
func TestF21PrivateFileSystemsAreSized(t *testing.T) {
	perBackend(t, func(t *testing.T, open opener) {
		w := open(t, nil)
		w.policy.TmpBytes, w.policy.ShmBytes, w.policy.HomeBytes = 2<<20, 1<<20, 1<<20
		r := w.shell(t, `
for d in /tmp /dev/shm /run /home/agent; do
  head -c 40000000 /dev/zero 2>/dev/null > $d/big; [ $(stat -c %s $d/big) -lt 20000000 ] && echo $d bounded
done
echo x > /dev/y || echo /dev is read-only`)
		if r.stdout != "/tmp bounded\n/dev/shm bounded\n/run bounded\n/home/agent bounded\n/dev is read-only\n" {
			t.Errorf("stdout %q, stderr %q", r.stdout, r.stderr)
		}
	})
}

// What is granted besides is seen, read-only.
func TestGrantedPaths(t *testing.T) {
	perBackend(t, func(t *testing.T, open opener) {
		env, data := filepath.Join(privateDir(t), "env"), filepath.Join(privateDir(t), "data")
		for _, d := range []string{filepath.Join(env, "bin"), data} {
			if err := os.MkdirAll(d, 0o755); err != nil {
				t.Fatal(err)
			}
		}
		// Only the read-only mounts may stop a write.
		if err := errors.Join(os.Chmod(env, 0o777), os.Chmod(data, 0o777)); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(env, "bin", "tool"), []byte("#!/bin/sh\necho from the environment\n"), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(data, "set"), []byte("data\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		w := open(t, func(c *Config) { c.MountPoints = []string{"/data"} })
		w.policy.EnvPrefix = env
		w.policy.ReadOnly = []Bind{{data, "/data"}}
		w.policy.Env = map[string]string{"TRICKY": "{fd:args}", "{fd:control}": "x"}
		r := w.shell(t, `tool; cat /data/set; for d in /data /opt/env /workspace; do touch $d/x 2>/dev/null && echo wrote $d; done; echo "$TRICKY"; printenv '{fd:control}'`)
		if r.stdout != "from the environment\ndata\nwrote /workspace\n{fd:args}\nx\n" {
			t.Errorf("stdout %q, stderr %q (%+v)", r.stdout, r.stderr, r.Exit)
		}
	})
}

// TestWritablePrefix: what builds an environment writes to its prefix, in which
// set-id bits count for nothing, and sees nothing else of it.
func TestWritablePrefix(t *testing.T) {
	perBackend(t, func(t *testing.T, open opener) {
		w := open(t, nil)
		env := filepath.Join(privateDir(t), "env")
		if err := os.Mkdir(env, 0o700); err != nil {
			t.Fatal(err)
		}
		if os.Getuid() == 0 {
			if err := os.Chown(env, testUID, testGID); err != nil {
				t.Fatal(err)
			}
		}
		w.policy.EnvPrefix, w.policy.EnvWritable = env, true
		r := w.shell(t, `mkdir /opt/env/bin && printf '#!/bin/sh\necho built\n' > /opt/env/bin/tool && chmod 4755 /opt/env/bin/tool && tool &&
			grep -c ' /opt/env .*nosuid,nodev' /proc/self/mountinfo; touch /opt/x 2>/dev/null && echo wrote`)
		if r.stdout != "built\n1\n" {
			t.Errorf("stdout %q, stderr %q (%+v)", r.stdout, r.stderr, r.Exit)
		}
		if _, err := os.Stat(filepath.Join(env, "bin", "tool")); err != nil {
			t.Error(err)
		}
	})
}

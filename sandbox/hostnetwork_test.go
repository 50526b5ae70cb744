package sandbox

import (
	"crypto/rand"
	"net"
	"os/exec"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/sandboxtest"
)

// hostProbe tries a TCP port and an abstract socket of the test, and an abstract socket of its own.
const hostProbe = `
import errno, os, socket, sys
own = socket.socket(socket.AF_UNIX)
own.bind("")
own.listen()
for family, address in (socket.AF_INET, ("127.0.0.1", int(sys.argv[1]))), (socket.AF_UNIX, "\0" + sys.argv[2]), (socket.AF_UNIX, own.getsockname()):
    if os.fork() == 0:
        print(errno.errorcode.get(socket.socket(family).connect_ex(address), "ok"), end=" ", flush=True)
        os._exit(0)
    os.wait()
`

//skerry:test slow
func TestHostNetwork(t *testing.T) {
	listen := func(network, address string) net.Addr {
		l, err := net.Listen(network, address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
		return l.Addr()
	}
	port, abstract := listen("tcp4", "127.0.0.1:0").(*net.TCPAddr).Port, listen("unix", "@skerry-test-"+rand.Text()).String()
	argv := []string{"python3", "-c", hostProbe, strconv.Itoa(port), abstract[1:]}
	if out, err := exec.CommandContext(t.Context(), argv[0], argv[1:]...).CombinedOutput(); string(out) != "ok ok ok " {
		t.Fatalf("control: %q, %v", out, err)
	}
	want := "ok EPERM ok "
	if abi, _, errno := unix.Syscall(unix.SYS_LANDLOCK_CREATE_RULESET, 0, 0, unix.LANDLOCK_CREATE_RULESET_VERSION); errno != 0 || abi < 6 {
		want = "ok ok ok "
	}
	test := func(t *testing.T, w *world) {
		for _, network := range []Network{NetworkNone, NetworkHost} {
			w.policy.Network = network
			want := map[Network]string{NetworkNone: "ECONNREFUSED ECONNREFUSED ok ", NetworkHost: want}[network]
			if r := w.run(t, argv...); r.stdout != want {
				t.Errorf("%s: %+v, want %q", network, r, want)
			}
		}
		// Landlock must not restrict files, and the sandbox has no privilege over the network.
		w.policy.Network = NetworkHost
		if r := w.shell(t, `mkdir -p /tmp/a; touch /tmp/f; ln /tmp/f /tmp/a/f && grep -c '^Cap[EPB].*0000000000000000' /proc/self/status`); r.stdout != "3\n" {
			t.Errorf("%+v", r)
		}
		w.policy.Args = argv
		if spec, err := w.host.Command("ex_1", w.policy); err != nil || spec.Parts != nil {
			t.Errorf("a pool could prepare it: %v", err)
		}
	}
	t.Run(Bubblewrap, func(t *testing.T) { test(t, newWorld(t, nil)) })
	t.Run(Containerd, func(t *testing.T) { test(t, onContainerd(sandboxtest.StartContainerd(t))(t, nil)) })
}

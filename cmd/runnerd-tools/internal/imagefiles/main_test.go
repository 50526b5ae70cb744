package imagefiles

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/ondemand"
)

const firstID, ordinaryUser = 1 << 30, 4321

// TestMain lets the test binary stand in for runnerd-tools, the shim and a sandbox's processes.
func TestMain(m *testing.M) {
	roles := map[string]func([]string) error{ondemand.Command: Main, "layer": layer.Main,
		"mount": mountAndVisit, "visit": visit, "user": becomeUser, "read": readAsTask, "confined": callConfined}
	if len(os.Args) < 2 || roles[os.Args[1]] == nil {
		os.Exit(m.Run())
	}
	if err := roles[os.Args[1]](os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	syscall.Exit(0) // without the race detector's pause
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func self(t testing.TB) string {
	program, err := os.Executable()
	must(t, err)
	return program
}

// becomeUser runs tests as a user with its own /tmp, subuid range and FUSE node. It needs a private mount namespace.
func becomeUser(args []string) error {
	program, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		return err
	}
	if err := unix.Mount("tmpfs", "/tmp", "tmpfs", 0, "mode=1777"); err != nil {
		return err
	}
	unix.Umask(0)
	if err := errors.Join(os.WriteFile("/tmp/test", program, 0o755), os.Chdir("/tmp"),
		os.WriteFile("/tmp/subid", fmt.Appendf(nil, "%d:%d:65536\n", ordinaryUser, firstID), 0o644),
		os.WriteFile("/tmp/passwd", fmt.Appendf(nil, "ann:x:%d:%[1]d::/tmp:/bin/sh\n", ordinaryUser), 0o644),
		unix.Mknod("/tmp/fuse", unix.S_IFCHR|0o666, int(unix.Mkdev(10, 229)))); err != nil {
		return err
	}
	for target, source := range map[string]string{"/etc/subuid": "subid", "/etc/subgid": "subid", "/etc/passwd": "passwd", ondemand.Device: "fuse"} {
		if err := unix.Mount(source, target, "", unix.MS_BIND, ""); err != nil {
			return fmt.Errorf("%s: %w", target, err)
		}
	}
	unix.Umask(0o022)
	if err := errors.Join(syscall.Setgroups(nil), syscall.Setgid(ordinaryUser), syscall.Setuid(ordinaryUser)); err != nil {
		return err
	}
	return syscall.Exec("/tmp/test", append([]string{"/tmp/test"}, args...), os.Environ())
}

// startDaemon stands in for the daemon. It hangs up after a response that is incomplete.
func startDaemon(t *testing.T, spec *ondemand.Spec, respond func(ondemand.Request) []byte) {
	dir, err := os.Open(spec.Daemon)
	must(t, err)
	listener, err := net.Listen("unix", fmt.Sprintf("/proc/self/fd/%d/%s", dir.Fd(), ondemand.SocketFile))
	must(t, err)
	serve := func(conn net.Conn) {
		defer conn.Close()
		for {
			r, err := ondemand.ReadRequest(conn)
			if err != nil {
				return
			}
			if n, _ := conn.Write(respond(r)); int64(n) <= r.Length {
				return
			}
		}
	}
	var accepting sync.WaitGroup
	accepting.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go serve(conn) // it ends with the server
		}
	})
	t.Cleanup(func() {
		listener.Close()
		accepting.Wait()
		dir.Close()
	})
}

// newSpec stores an index below dir.
func newSpec(t *testing.T, dir string, index []byte) *ondemand.Spec {
	spec := &ondemand.Spec{Program: self(t), Dir: filepath.Join(dir, "served"), Daemon: dir, Image: "image", Agent: "ann"}
	must(t, os.Mkdir(spec.Dir, 0o755))
	must(t, os.WriteFile(filepath.Join(spec.Dir, ondemand.IndexFile), index, 0o600))
	return spec
}

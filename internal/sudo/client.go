// Package sudo stands in for sudo in an instance, where a set-uid program gains nothing.
// The client is runnerd-shim under the name sudo. For each connection to the socket of Listen,
// init starts a server, which runs the program with the client's descriptors.
//
//	server -> client   a report, whose Error refuses the caller
//	client -> server   a byte with the descriptors; the request; then signals
//	server -> client   a report whenever the program stops, and when it ends
//
// The package needs only the standard library and x/sys.
package sudo

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Link is where an instance has the client.
const Link = "/usr/local/bin/sudo"

// Main is the client. It returns the exit status.
func Main(args []string) int {
	status, err := run(args)
	if err != nil {
		fmt.Fprintln(os.Stderr, "sudo:", err)
		return 1
	}
	if !status.Signaled() {
		return status.ExitStatus()
	}
	// A shell ends its script only if the program died of the signal. For others, the runtime would print its stacks.
	if sig := status.Signal(); slices.Contains([]syscall.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGTERM, unix.SIGKILL}, sig) {
		signal.Reset(sig)
		_ = unix.Kill(os.Getpid(), sig)
		time.Sleep(time.Second)
	}
	return 128 + int(status.Signal())
}

func run(args []string) (status syscall.WaitStatus, err error) {
	var server *connection
	if os.Getuid() != 0 {
		if server, err = dial(); err != nil {
			return 0, err
		}
	}
	o, err := parseOptions(args)
	if err != nil {
		return 0, err
	}
	runs := len(o.command) > 0 || o.has("is")
	switch {
	case o.has("hV"):
		fmt.Println("Skerry's sudo for instances\n" + usage)
		return 0, nil
	case !runs && o.has("l"):
		fmt.Println("You may run the following commands:\n    (ALL : ALL) NOPASSWD: ALL")
		return 0, nil
	case !runs && o.has("vkK"):
		return 0, nil
	case !runs || o.has("vK") || o.has("i") && o.has("s"):
		return 0, errors.New(usage)
	}
	r, err := newRequest(o)
	switch {
	case err != nil:
		return 0, err
	case o.has("l"):
		return 0, r.print()
	case server == nil:
		return 0, r.runDirectly()
	}
	return server.call(r)
}

func (r *request) print() error {
	program, err := r.lookPath()
	if err == nil {
		fmt.Println(strings.Join(append([]string{program}, convert[string](r.Args[1:])...), " "))
	}
	return err
}

// connection is either end.
type connection struct {
	fd int
	*json.Decoder
	*json.Encoder
}

func newConnection(socket *os.File) *connection {
	return &connection{int(socket.Fd()), json.NewDecoder(socket), json.NewEncoder(socket)}
}

// report is a message of the server.
type report struct {
	Error  string
	Status syscall.WaitStatus
}

func (c *connection) receive(ifClosed string) (syscall.WaitStatus, error) {
	var r report
	if c.Decode(&r) != nil {
		r.Error = ifClosed
	}
	if r.Error != "" {
		return 0, errors.New(r.Error)
	}
	return r.Status, nil
}

// dial returns once the server has admitted the caller. Without a server, the image's own sudo takes over.
func dial() (*connection, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	if unix.Connect(fd, &unix.SockaddrUnix{Name: address}) != nil {
		_ = syscall.Exec("/usr/bin/sudo", os.Args, os.Environ()) // it may not be installed
		return nil, errors.New("this sandbox has no sudo user; start an instance with --sudo-user")
	}
	c := newConnection(os.NewFile(uintptr(fd), "sudo"))
	_, err = c.receive("the instance runs too many processes or sudo commands; wait for some to end")
	return c, err
}

// call runs a request, and returns how it ended.
func (c *connection) call(r *request) (syscall.WaitStatus, error) {
	var mark unix.Rlimit
	cwd, err := unix.Open("/proc/self/cwd", unix.O_PATH, 0)
	if err := cmp.Or(err, unix.Getrlimit(unix.RLIMIT_LOCKS, &mark)); err != nil {
		return 0, err
	}
	signals := make(chan os.Signal, 16)
	r.Mark, r.Ignored = mark.Max, catchSignals(signals)
	files := []int{0, 1, 2, cwd}
	var t *terminal
	if !r.Background {
		t = openTerminal()
	}
	if t != nil {
		files = t.replace(files)
		defer t.close()
	}
	if err := cmp.Or(unix.Sendmsg(c.fd, []byte{0}, unix.UnixRights(files...), nil, unix.MSG_NOSIGNAL), c.Encode(r)); err != nil {
		return 0, err
	}
	go func() {
		for sig := range signals {
			if sig == unix.SIGWINCH && t != nil {
				t.resize()
			} else {
				_ = c.Encode(sig) // the server may have ended
			}
		}
	}()
	for {
		status, err := c.receive("the process that ran the command was killed")
		if err != nil || !status.Stopped() {
			return status, err
		}
		t.restore()
		stopSelf()
		t.makeRaw()
	}
}

// stopSelf returns after SIGCONT. It signals its own thread, which therefore cannot run ahead.
func stopSelf() {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	_ = unix.Tgkill(os.Getpid(), unix.Gettid(), unix.SIGSTOP)
}

// The client passes these signals on. Those of a terminal reach the program's process group.
var (
	terminalSignals = []syscall.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTSTP, unix.SIGCONT, unix.SIGWINCH}
	processSignals  = []syscall.Signal{unix.SIGTERM, unix.SIGUSR1, unix.SIGUSR2, unix.SIGALRM}
)

// catchSignals leaves alone those that are ignored, as after nohup, and returns them.
func catchSignals(to chan<- os.Signal) (ignored []syscall.Signal) {
	for _, sig := range slices.Concat(terminalSignals, processSignals) {
		if signal.Ignored(sig) {
			ignored = append(ignored, sig)
		} else {
			signal.Notify(to, sig)
		}
	}
	return ignored
}

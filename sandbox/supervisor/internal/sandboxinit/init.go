package sandboxinit

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// Init is pid 1 of the sandbox: "runnerd-shim init CONTROL_FD -- ARGV...", or
// with "--connect SOCKET" in place of the descriptor. It starts ARGV, reaps every
// orphan (F04), tells the shim how the leader ended and exits, whereby the kernel
// kills whatever is left in the namespace.
//
// The leader and its children are hostile. They share init's uid, but not its
// control socket: it is closed on exec, init is not dumpable (no ptrace, no
// /proc/1/fd), and pidfd_getfd is denied by seccomp. Should they get init
// killed all the same, the shim sees an end without a report, which is never a
// success. Init returns only when it could not do its work.
func Init(args []string) error {
	if len(args) > 0 && args[0] == wire.ScopedFlag {
		return restartScoped(args[1:])
	}
	if len(args) > 1 && (args[0] == reapFlag || args[0] == limitedReapFlag) {
		os.Exit(runReaper(args[1:], args[0] == limitedReapFlag))
	}
	m, err := meetShim(watchOwnerCalls(args))
	if err != nil {
		return err
	}
	control, config := m.control, m.config
	if err := wire.Send(control, []byte{wire.MsgHello}); err != nil {
		return err
	}
	var c *command
	if err = m.prepare(); err == nil && config.Serve {
		return m.serve()
	} else if err == nil {
		c, err = m.start()
	}
	if err != nil {
		return errors.Join(err, wire.Send(control, asStartFailure(err).Encode()))
	}
	go c.obey()
	if config.Threads > 0 {
		go watchThreads(config.Threads, nil, func(map[int]int) {
			_ = wire.Send(control, []byte{wire.MsgTooMany}) // obey notices a shim that is gone
			endRest()
		})
	}
	if err := c.reap(config.Drain); err != nil {
		return err
	}
	if config.Image > 0 {
		select {} // until the shim tears the sandbox down or dies
	}
	os.Exit(0)
	return nil
}

// prepare sets up what all commands need.
func (m *meeting) prepare() error {
	if m.config.Link {
		if err := sendNetlink(m.control); err != nil {
			return err
		}
	}
	if err := m.settle(); err != nil {
		return err
	}
	if m.config.Command > 0 {
		if err := os.Chdir("/"); err != nil { // Enter starts init in its directory
			return err
		}
		os.Clearenv()
		if err := wire.ReadJSON(m.config.Command, &m.command); err != nil {
			return err
		}
		if m.command.CheckUser {
			if _, err := findUser(m.command.User); err != nil {
				return err
			}
		}
	}
	if err := m.checkVenv(); err != nil {
		return err
	}
	if err := receiveSecrets(m.control, m.config.Secrets); err != nil {
		return err
	}
	if m.config.Forward != nil {
		f, err := listenForward(m.config.Forward)
		if err != nil {
			return err
		}
		if m.config.Serve {
			m.proxy = &localProxy{hostPorts: m.config.HostPorts}
			m.proxy.inGroup.Store(m.config.Group)
			f.local = m.proxy
		}
		go f.run()
	}
	if m.config.Scope && !m.config.Serve {
		return scopeSockets()
	}
	return nil
}

// sendNetlink leaves it to the shim to decide whether it can do without the socket.
func sendNetlink(control int) error {
	var files []int
	if socket, err := sandboxnet.OpenNetlink(); err == nil {
		defer unix.Close(int(socket))
		files = append(files, int(socket))
	}
	return wire.Send(control, []byte{wire.MsgNetlink}, files...)
}

// start returns the command once it runs.
func (m *meeting) start() (*command, error) {
	input, err := openInput(m.control, m.config.Input)
	if err != nil {
		return nil, err
	}
	leader, plan, err := m.startLeader(input)
	if err != nil {
		return nil, err
	}
	input.leaderHasIt()
	if m.command != nil && m.command.ReportPID {
		err = wire.Send(m.control, binary.LittleEndian.AppendUint32([]byte{wire.MsgPID}, uint32(plan.ownPID)))
	}
	return &command{control: m.control, leader: leader, terminal: isTerminal(m.config.Input), signals: plan.signals}, err
}

func parseInitArgs(args []string) (control int, argv []string, err error) {
	if len(args) < 3 || args[1] != "--" {
		return 0, nil, errors.New("usage: init CONTROL_FD -- PROGRAM ARGS...")
	}
	control, err = strconv.Atoi(args[0])
	if err != nil || control < 3 {
		return 0, nil, fmt.Errorf("control descriptor %q: want a number above 2", args[0])
	}
	return control, args[2:], nil
}

// sealInit keeps everything that init holds from its children.
func sealInit() error {
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		return fmt.Errorf("become undumpable: %w", err)
	}
	err := unix.CloseRange(3, 1<<31-1, unix.CLOSE_RANGE_CLOEXEC)
	if errors.Is(err, unix.ENOSYS) || errors.Is(err, unix.EINVAL) { // before Linux 5.11
		err = closeOnExecAll()
	}
	if err != nil {
		return fmt.Errorf("close descriptors on exec: %w", err)
	}
	return nil
}

func closeOnExecAll() error {
	fds, err := proc.Numbers("/proc/self/fd")
	for _, fd := range fds {
		if fd > unix.Stderr {
			unix.CloseOnExec(fd)
		}
	}
	return err
}

// ignoreSignals takes away the handlers of the Go runtime. The kernel shields
// pid 1 from every signal of its own namespace that has no handler, whereas the
// runtime's would end the process. It also spares os/signal's start, which costs
// more than all the rest of init.
func ignoreSignals() {
	var action [64]byte // an all-zero struct sigaction: SIG_DFL
	for sig := uintptr(1); sig <= 64; sig++ {
		_, _, _ = syscall.RawSyscall6(unix.SYS_RT_SIGACTION, sig, uintptr(unsafe.Pointer(&action[0])), 0, 8, 0, 0)
	}
}

// command is init's state when it runs one command.
type command struct {
	control, leader int
	terminal        bool
	signals         *mainSignals
	// inGrace: the leader's end starts no drain time.
	inGrace atomic.Bool
}

func isTerminal(in *wire.Input) bool { return in != nil && in.Terminal != nil }

// obey ends when the shim does, and init with it.
func (c *command) obey() {
	buf := make([]byte, 16)
	for {
		n, err := read(c.control, buf)
		switch {
		case err != nil || n == 0:
			os.Exit(1)
		case buf[0] == wire.MsgTermMain:
			c.inGrace.Store(true)
			go mainFirst{leader: c.leader, members: c.members, terminal: c.terminal}.run()
		case isSignalOrder(buf[0]):
			c.signals.obey(c.leader, buf[0])
		default:
			obeyMessage(c.control, buf[:n], false)
		}
	}
}

// members lists the command's own processes.
func (c *command) members() []int {
	parent := parentOf(c.leader)
	return slices.DeleteFunc(others(), func(pid int) bool { return pid == parent })
}

func obeyMessage(control int, msg []byte, onlyOwnPorts bool) {
	switch msg[0] {
	case wire.MsgTerm:
		signalAll(unix.SIGTERM)
	case wire.MsgKill:
		endRest()
	case wire.MsgHangUp:
		signalAll(unix.SIGHUP)
		go repeatHangUp(others)
	case wire.MsgConnect:
		if q, ok := wire.ParseConnectRequest(msg); ok {
			go answerConnect(control, q, onlyOwnPorts)
		}
	}
}

// signalAll reaches everything but init itself; a stopped process must see it
// too.
func signalAll(sig unix.Signal) {
	_ = unix.Kill(-1, sig)
	_ = unix.Kill(-1, unix.SIGCONT)
}

// reap collects children until none is left or, once the leader has ended, the
// drain time is over. What all of them used is its last message.
func (c *command) reap(drain time.Duration) error {
	var sum wire.Usage
	for {
		var status syscall.WaitStatus
		var usage syscall.Rusage
		pid, err := syscall.Wait4(-1, &status, syscall.WALL, &usage)
		if err == syscall.EINTR {
			continue
		}
		if err != nil { // ECHILD: the namespace is empty
			return wire.Send(c.control, wire.EncodeUsage(sum))
		}
		if status.Stopped() { // a child called PTRACE_TRACEME; its usage is not final
			continue
		}
		wire.AddUsage(&sum, &usage)
		if pid != c.leader {
			continue
		}
		if err := wire.Send(c.control, wire.LeaderEnd{Status: c.signals.status(status), MaxRSS: usage.Maxrss << 10}.Encode()); err != nil {
			return err
		}
		if errors.Is(unix.Waitid(unix.P_ALL, 0, nil, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT|unix.WALL, nil), unix.ECHILD) {
			continue // nothing to drain, and a process's first timer is expensive
		}
		time.AfterFunc(drain, func() {
			if !c.inGrace.Load() {
				reportLeftovers(c.control)
				endRest()
			}
		})
	}
}

// endRest kills all but init, which then reaps and counts them; the kernel would
// drop what they used if init ended first. No process escapes a fork during the
// call. Only one that hangs in the kernel outlives the patience.
func endRest() {
	_ = unix.Kill(-1, unix.SIGKILL)
	time.AfterFunc(wire.KillPatience/2, func() { os.Exit(0) })
}

func asStartFailure(err error) *wire.StartFailure {
	if f, ok := errors.AsType[*wire.StartFailure](err); ok {
		return f
	}
	return &wire.StartFailure{Errno: syscall.EIO, What: err.Error()}
}

// read repeats an interrupted call.
func read(fd int, buf []byte) (int, error) {
	for {
		if n, err := unix.Read(fd, buf); err != unix.EINTR {
			return n, err
		}
	}
}

// reportLeftovers sends the number of processes that init is about to kill.
func reportLeftovers(control int) {
	pids, _ := proc.Numbers("/proc") // the count is only advice
	var count uint32
	for _, pid := range pids {
		if fields, err := proc.StatFields(pid); err == nil && pid != 1 && string(fields[0]) != "Z" {
			count++
		}
	}
	_ = wire.Send(control, binary.LittleEndian.AppendUint32([]byte{wire.MsgLeftovers}, count))
}

// errnoOf returns the number in err, or EIO.
func errnoOf(err error) syscall.Errno {
	errno, _ := errors.AsType[syscall.Errno](err)
	return cmp.Or(errno, syscall.EIO)
}

package sandboxinit

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// connectFlag stands in init's arguments where the descriptor stands otherwise.
const connectFlag = "--connect"

// meeting is what init has of the shim.
type meeting struct {
	// proxy is nil unless it is an instance with a network policy.
	proxy   *localProxy
	control int
	argv    []string
	config  wire.InitConfig
	rights  []int         // descriptors that came with the configuration
	command *wire.Command // nil: argv is the command
	score   oomScore
	nest    *nest
}

// meetShim gets init's configuration by the inherited control socket, or by one
// that it connects. Nothing is left that init's children could inherit.
func meetShim(args []string) (meeting, error) {
	if len(args) > 1 && args[0] == connectFlag {
		return meetByConnection(args[1:])
	}
	var below *nest
	if len(args) > 1 && args[0] == nestFlag {
		var err error
		if below, err = openNest(args[1]); err != nil {
			return meeting{}, fmt.Errorf("prepare the main process's namespace: %w", err)
		}
		args = args[2:]
	}
	if len(args) > 1 && args[0] == wire.JoinedFlag {
		args = args[1:]
	}
	if len(args) > 1 && args[0] == checkBindsFlag {
		if err := checkBinds(args[1]); err != nil {
			return meeting{}, err
		}
		args = args[2:]
	}
	control, argv, err := parseInitArgs(args)
	if err != nil {
		return meeting{}, err
	}
	unix.CloseOnExec(control) // before Linux 5.11, sealInit relies on /proc, which a shared root can replace
	score := openOOMScore()
	if err := sealInit(); err != nil {
		return meeting{}, err
	}
	ignoreSignals()
	buf := make([]byte, wire.MaxControlMsg)
	n, err := unix.Read(control, buf)
	if err != nil {
		return meeting{}, fmt.Errorf("read control: %w", err)
	}
	config, err := wire.ParseInitConfig(buf[:n])
	return meeting{control: control, argv: argv, config: config, score: score, nest: below}, err
}

// meetByConnection expects PATH -- PROGRAM ARGS...
func meetByConnection(args []string) (meeting, error) {
	if len(args) < 3 || args[1] != "--" {
		return meeting{}, errors.New("usage: init --connect SOCKET -- PROGRAM ARGS")
	}
	// A runtime may have left descriptors of the host open (runc did before
	// 1.1.12): they are closed before anything else happens.
	if err := closeInherited(); err != nil {
		return meeting{}, err
	}
	// The shim listens before the sandbox is made, and stops only when it is no longer wanted.
	control, err := wire.Dial(args[0], unix.SOCK_SEQPACKET)
	if err != nil {
		return meeting{}, fmt.Errorf("connect to supervisor: %w", err)
	}
	score := openOOMScore()
	if err := sealInit(); err != nil {
		return meeting{}, err
	}
	ignoreSignals()
	m, err := receiveConfig(control)
	m.control, m.argv, m.score = control, args[2:], score
	if err != nil {
		return m, err
	}
	return m, m.takeStdio()
}

// closeInherited closes all but standard streams and what the Go runtime made
// for itself, which are anonymous inodes.
func closeInherited() error {
	fds, err := proc.Numbers("/proc/self/fd")
	if err != nil {
		return fmt.Errorf("close inherited descriptors: %w", err)
	}
	for _, fd := range fds {
		if to, err := os.Readlink("/proc/self/fd/" + strconv.Itoa(fd)); err == nil && fd > unix.Stderr && !strings.HasPrefix(to, "anon_inode:[event") {
			_ = unix.Close(fd)
		}
	}
	return nil
}

// maxRights is standard streams and files.
const maxRights = 8

func receiveConfig(control int) (m meeting, err error) {
	buf, oob := make([]byte, wire.MaxControlMsg), make([]byte, unix.CmsgSpace(4*maxRights))
	var n, oobn int
	for {
		n, oobn, _, _, err = unix.Recvmsg(control, buf, oob, unix.MSG_CMSG_CLOEXEC)
		if !errors.Is(err, unix.EINTR) {
			break
		}
	}
	if err == nil && n == 0 {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return m, fmt.Errorf("read control: %w", err)
	}
	msgs, err := unix.ParseSocketControlMessage(oob[:oobn])
	for i := range msgs {
		if fds, rerr := unix.ParseUnixRights(&msgs[i]); rerr == nil {
			m.rights = append(m.rights, fds...)
		}
	}
	if err != nil {
		return m, fmt.Errorf("read control: %w", err)
	}
	m.config, err = wire.ParseInitConfig(buf[:n])
	if err == nil && len(m.rights) != 3+len(m.config.Files) {
		err = fmt.Errorf("init config: %d descriptors came, not %d", len(m.rights), 3+len(m.config.Files))
	}
	return m, err
}

// takeStdio makes the first three descriptors init's own streams, which the
// command inherits.
func (m *meeting) takeStdio() error {
	for to, from := range m.rights[:3] {
		if err := unix.Dup3(from, to, 0); err != nil {
			return fmt.Errorf("take standard streams: %w", err)
		}
		unix.Close(from)
	}
	return nil
}

// settle puts init, and with it the command, where the files say. It comes after
// the hello, so that a failure is reported as one of the start.
func (m *meeting) settle() error {
	for i, name := range m.config.Files {
		f := os.NewFile(uintptr(m.rights[3+i]), name)
		b, err := io.ReadAll(f)
		f.Close()
		if err == nil && name == wire.PlaceFile {
			err = takePlace(strings.Split(strings.TrimSuffix(string(b), "\x00"), "\x00"))
		}
		if err == nil && name == wire.FilterFile {
			err = loadFilter(b)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func takePlace(place []string) error {
	if err := unix.Chdir(place[0]); err != nil {
		return &wire.StartFailure{Errno: errnoOf(err), What: "change to directory " + place[0]}
	}
	os.Clearenv()
	for _, pair := range place[1:] {
		name, value, _ := strings.Cut(pair, "=")
		if err := os.Setenv(name, value); err != nil {
			return fmt.Errorf("environment variable %s: %w", name, err)
		}
	}
	return nil
}

// loadFilter filters every thread of init, and so what it starts. It needs the
// no_new_privs flag or CAP_SYS_ADMIN.
func loadFilter(program []byte) error {
	if len(program) == 0 || len(program)%wire.FilterInstruction != 0 {
		return errors.New("load seccomp filter: not a program")
	}
	prog := unix.SockFprog{Len: uint16(len(program) / wire.FilterInstruction), Filter: (*unix.SockFilter)(unsafe.Pointer(&program[0]))}
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC, uintptr(unsafe.Pointer(&prog)))
	if errno != 0 {
		return &wire.StartFailure{Errno: errno, What: "load the seccomp filter"}
	}
	return nil
}

// checkBindsFlag, before init's other arguments, names a file of NUL-terminated
// pairs: an inherited descriptor and the path at which it must be mounted.
const checkBindsFlag = "--check-binds"

// checkBinds detects a source that was replaced while bubblewrap mounted it by
// path, as --bind-fd does in later versions. It closes the descriptors.
func checkBinds(list string) error {
	text, err := os.ReadFile(list)
	if err != nil {
		return fmt.Errorf("check mounts: %w", err)
	}
	for pairs := strings.Split(string(text), "\x00"); len(pairs) > 2; pairs = pairs[2:] {
		if err := checkBind(pairs[0], pairs[1]); err != nil {
			return fmt.Errorf("check the mount at %s: %w", pairs[1], err)
		}
	}
	return nil
}

func checkBind(source, target string) error {
	fd, err := strconv.Atoi(source)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var want, got unix.Stat_t
	if err := errors.Join(unix.Fstat(fd, &want), unix.Stat(target, &got)); err != nil {
		return err
	}
	if got.Dev != want.Dev || got.Ino != want.Ino {
		return errors.New("its source is a symbolic link or was replaced during the launch")
	}
	return nil
}

package ondemand

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Command is the subcommand of runnerd-tools that serves an image. Its argument is a Spec, as JSON.
const Command = "image-files"

// The descriptors that it inherits.
const (
	SocketFD = 3 + iota
	LogFD
	IndexFD
	// SupervisorFD is for Supervisor.
	SupervisorFD
	programFD
)

// Device is the kernel's end of FUSE.
const Device = "/dev/fuse"

// Server is a supervisor's handle on its child, which runs until it is killed.
type Server struct {
	PID int
	// Socket is for Mount. The caller closes it.
	Socket *os.File
	// Asked has a value after the server has needed its supervisor, as for any burst of reads. It is closed at the server's end.
	Asked <-chan struct{}

	log *os.File
}

// Start starts a server whose log is in dir. It is killed when the calling thread, which must be locked, ends.
func Start(spec *Spec, dir string, layers Layers, env ...string) (*Server, error) {
	own, theirs, err := createLog(dir)
	if err != nil {
		return nil, fmt.Errorf("create the log of the image's reads: %w", err)
	}
	defer theirs.Close()
	s := &Server{log: own}
	if err := s.spawn(spec, theirs, layers, env); err != nil {
		_ = own.Close()
		return nil, fmt.Errorf("start the image's file server: %w", err)
	}
	return s, nil
}

func (s *Server) spawn(spec *Spec, log *os.File, layers Layers, env []string) error {
	own := *spec
	own.Privileged = os.Geteuid() == 0
	argument, err := json.Marshal(own)
	if err != nil {
		return err
	}
	index, err := os.Open(filepath.Join(spec.Dir, IndexFile))
	if err != nil {
		return err
	}
	defer index.Close()
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer null.Close()
	program, err := os.OpenFile(spec.Program, unix.O_PATH, 0)
	if err != nil {
		return err
	}
	defer program.Close()
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(pair[1])
	questions, err := s.assist(spec, layers)
	if err == nil {
		defer unix.Close(questions)
		s.PID, err = forkServer(spec, string(argument), env, []uintptr{null.Fd(), null.Fd(), null.Fd(),
			SocketFD: uintptr(pair[1]), LogFD: log.Fd(), IndexFD: index.Fd(), SupervisorFD: uintptr(questions), programFD: program.Fd()})
	}
	if err != nil {
		_ = unix.Close(pair[0])
		return err
	}
	s.Socket = os.NewFile(uintptr(pair[0]), "file server")
	return nil
}

// assist answers the questions on the socket that it returns, until all copies of that are closed.
func (s *Server) assist(spec *Spec, layers Layers) (int, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	asked := make(chan struct{}, 1)
	s.Asked = asked
	go (&assistant{spec: spec, layers: layers}).run(pair[0], asked)
	return pair[1], nil
}

// forkServer gives root's server the ids that the image's root has on the host, and so no capability.
func forkServer(spec *Spec, argument string, env []string, files []uintptr) (pid int, err error) {
	program, sys := spec.Program, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	if os.Geteuid() == 0 && spec.Owners.UID != 0 {
		sys.Credential = &syscall.Credential{Uid: uint32(spec.Owners.UID), Gid: uint32(spec.Owners.GID)}
		program = fmt.Sprint("/proc/self/fd/", programFD) // its directory may be closed to that user
	}
	// The server inherits this. Its runtime's monitor would otherwise wake every 20 µs, and use a third of its CPU time.
	_ = unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(time.Millisecond), 0, 0, 0)
	defer unix.Prctl(unix.PR_SET_TIMERSLACK, 0, 0, 0, 0) //nolint:errcheck // 0 restores the default
	return syscall.ForkExec(program, []string{spec.Program, Command, argument}, &syscall.ProcAttr{
		Dir: "/", Env: append([]string{"GOMAXPROCS=8"}, env...), Files: files, Sys: sys})
}

// Check records it in the log if the server has ended. It does nothing for nil, or after Dismiss.
func (s *Server) Check() {
	if s != nil && s.log != nil && serverHasEnded(s.log) {
		recordEnd(s.log)
		s.closeLog()
	}
}

// Dismiss must precede the kill of the server, which otherwise counts as a fault. It does nothing for nil.
func (s *Server) Dismiss() {
	s.Check()
	if s == nil || s.log == nil {
		return
	}
	if serverIsStopped(s.log) {
		record{First: time.Now().UnixNano()}.write(s.log, recordStopped)
	}
	s.closeLog()
}

// Kill ends and reaps a server that nobody else waits for. It does nothing for nil.
func (s *Server) Kill() {
	if s != nil {
		s.Dismiss()
		_ = unix.Kill(s.PID, unix.SIGKILL)
		_, _ = unix.Wait4(s.PID, nil, 0, nil)
	}
}

func (s *Server) closeLog() {
	unlock(s.log, supervisorLock) // a child that is being started has the descriptor too
	_ = s.log.Close()
	s.log = nil
}

// Mount mounts a server's image on dir, and closes socket. device is a path of the Device. The calling
// thread must be in a private mount namespace.
func Mount(socket *os.File, device, dir string) error {
	defer socket.Close()
	fd, err := unix.Open(device, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", Device, err)
	}
	defer unix.Close(fd) // with the server as its only holder, the server's end releases all readers
	uid, gid := os.Getuid(), os.Getgid()
	options := fmt.Sprintf("fd=%d,rootmode=40000,user_id=%d,group_id=%d,allow_other,default_permissions,max_read=%d", fd, uid, gid, MaxRead)
	if err := unix.Mount("skerry-image", dir, "fuse", unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV, options); err != nil {
		return fmt.Errorf("mount FUSE: %w", err)
	}
	if err := unix.Sendmsg(int(socket.Fd()), appendWords(nil, uint32(uid), uint32(gid)), unix.UnixRights(fd), nil, unix.MSG_NOSIGNAL); err != nil {
		return fmt.Errorf("reach the image's file server: %w", err)
	}
	return nil
}

// Mounted is what a server gets from Mount.
type Mounted struct {
	Device int
	// UID and GID are those of the process that has mounted, in its user namespace.
	UID, GID uint32
}

// AwaitMount is the server's end of Mount.
func AwaitMount() (Mounted, error) {
	defer unix.Close(SocketFD)
	ids := make([]byte, 2*wordSize)
	device, err := receiveFile(SocketFD, ids)
	return Mounted{Device: device, UID: word(ids, 0), GID: word(ids, 1)}, err
}

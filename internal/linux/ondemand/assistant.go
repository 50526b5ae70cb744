package ondemand

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// A server can open nothing itself. It sends its supervisor a question: one of these words, a number
// and a name. The response is one Answer, with a descriptor if that was asked for.
const (
	askConnection = iota
	// askFile has a layer's number, and a path in that layer.
	askFile
	// askKilled has a thread's id.
	askKilled

	questionHeader = 2 * wordSize
	maxQuestion    = questionHeader + unix.PathMax
)

// Answer is a supervisor's response to its server.
type Answer byte

// The answers. The last two are only for a file.
const (
	No Answer = iota
	Yes
	// Incomplete says that the image has no Outcome yet, and WrongImage stands for Outcome.Wrong.
	Incomplete
	WrongImage
)

// DaemonTimeout limits each call on a connection to the daemon.
const DaemonTimeout = 100 * time.Millisecond

// Layers opens the regular files of unpacked layers. layer.Files implements it.
type Layers interface {
	// Open is called once, with Outcome.Layers.
	Open(dirs []string) error
	// File never leaves the layer, whatever the name is.
	File(layer int, name string) (*os.File, error)
}

// assistant is the supervisor's end. It trusts nothing in a question.
type assistant struct {
	spec   *Spec
	layers Layers
	// settled is set once outcome is.
	settled bool
	outcome Outcome
}

// run ends with the server. It closes socket and asked.
func (a *assistant) run(socket int, asked chan<- struct{}) {
	defer close(asked)
	defer unix.Close(socket)
	question := make([]byte, maxQuestion)
	for {
		n, _, flags, _, err := unix.Recvmsg(socket, question, nil, 0)
		if err != nil || n < questionHeader {
			return
		}
		answer, file := No, (*os.File)(nil)
		if flags&unix.MSG_TRUNC == 0 {
			answer, file = a.answer(word(question, 0), int(word(question, 1)), string(question[questionHeader:n]))
		}
		var rights []byte
		if file != nil {
			rights = unix.UnixRights(int(file.Fd()))
		}
		if unix.Sendmsg(socket, []byte{byte(answer)}, rights, nil, unix.MSG_NOSIGNAL) != nil {
			_ = unix.Sendmsg(socket, []byte{byte(No)}, nil, nil, unix.MSG_NOSIGNAL) // the kernel limits descriptors in flight
		}
		_ = file.Close() // it may be nil
		select {
		case asked <- struct{}{}:
		default:
		}
	}
}

func (a *assistant) answer(kind uint32, number int, name string) (Answer, *os.File) {
	switch kind {
	case askConnection:
		if conn, err := dialDaemon(a.spec.Daemon); err == nil {
			return Yes, conn
		}
	case askFile:
		return a.file(number, name)
	case askKilled:
		if IsBeingKilled(number) {
			return Yes, nil
		}
	}
	return No, nil
}

func (a *assistant) file(layer int, name string) (Answer, *os.File) {
	if !a.settled {
		a.outcome, a.settled = ReadOutcome(a.spec.Dir)
		if !a.settled {
			return Incomplete, nil
		}
		_ = a.layers.Open(a.outcome.Layers) // without them, the daemon serves its store
	}
	if a.outcome.Wrong {
		return WrongImage, nil
	}
	file, err := a.layers.File(layer, name)
	if err != nil {
		return No, nil // an ordinary user cannot open all unpacked files, and a cleaner can delete them
	}
	return Yes, file
}

func dialDaemon(dirName string) (*os.File, error) {
	dir, err := unix.Open(dirName, unix.O_PATH|unix.O_CLOEXEC, 0) // its path may be too long for an address
	if err != nil {
		return nil, err
	}
	defer unix.Close(dir)
	conn, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	limit := unix.NsecToTimeval(int64(DaemonTimeout))
	err = errors.Join(unix.SetsockoptTimeval(conn, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &limit), unix.SetsockoptTimeval(conn, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &limit))
	if err == nil {
		err = unix.Connect(conn, &unix.SockaddrUnix{Name: fmt.Sprintf("/proc/self/fd/%d/%s", dir, SocketFile)})
	}
	if err != nil {
		_ = unix.Close(conn)
		return nil, err
	}
	return os.NewFile(uintptr(conn), "daemon"), nil
}

// Supervisor is the server's end. Its zero value is safe for concurrent use.
type Supervisor struct{ mu sync.Mutex }

// Connect returns a new connection to the daemon.
func (s *Supervisor) Connect() (conn int, err error) {
	answer, conn := s.ask(askConnection, 0, "")
	if answer != Yes || conn < 0 {
		return -1, errors.New("the daemon is down")
	}
	return conn, nil
}

// File opens a file of an unpacked layer. Without one, fd is -1.
func (s *Supervisor) File(layer uint32, name string) (_ Answer, fd int) {
	return s.ask(askFile, layer, name)
}

// IsBeingKilled is the function of that name.
func (s *Supervisor) IsBeingKilled(thread uint32) bool {
	answer, _ := s.ask(askKilled, thread, "")
	return answer == Yes
}

func (s *Supervisor) ask(kind, number uint32, name string) (_ Answer, fd int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if unix.Sendto(SupervisorFD, append(appendWords(nil, kind, number), name...), unix.MSG_NOSIGNAL, nil) != nil {
		return No, -1
	}
	var answer [1]byte
	fd, _ = receiveFile(SupervisorFD, answer[:]) // most answers have none
	return Answer(answer[0]), fd
}

// receiveFile fills data, and returns the descriptor that came with it, or -1 and an error.
func receiveFile(socket int, data []byte) (int, error) {
	control := make([]byte, unix.CmsgSpace(wordSize))
	_, n, _, _, err := unix.Recvmsg(socket, data, control, unix.MSG_CMSG_CLOEXEC)
	if err != nil {
		return -1, err
	}
	messages, err := unix.ParseSocketControlMessage(control[:n])
	if err != nil || len(messages) == 0 {
		return -1, errors.New("no descriptor was sent")
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil || len(fds) == 0 {
		return -1, cmp.Or(err, error(unix.EMFILE))
	}
	return fds[0], nil
}

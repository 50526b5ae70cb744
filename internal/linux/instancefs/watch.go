package instancefs

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// A watch is a detached process with an abstract socket. A reader connects, and gets a Failure
// and then the events as soon as there are any, or when it shuts down its side. It sends a byte
// to end the watch.
const (
	listenerFD = 3
	maxReaders = 16
	// idleMinutes are counted one by one, so that a pause of the instance is only one.
	idleMinutes = 60
)

func (r Request) watchAddress() *unix.SockaddrUnix {
	return &unix.SockaddrUnix{Name: "@skerry-watch-" + r.Watch}
}

// startWatch returns when the new process watches, or with its failure.
func (r Request) startWatch(out io.Writer) error {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if errors.Is(err, unix.EAFNOSUPPORT) {
		return &Failure{Errno: unix.EINVAL, Message: "a watch needs a socket, which this runner denies to an instance without a network", Remedy: "list the directory instead, or use another runner"}
	}
	if err != nil {
		return err
	}
	listener := os.NewFile(uintptr(fd), "watch")
	defer listener.Close()
	null, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err := cmp.Or(err, unix.Bind(fd, r.watchAddress()), unix.Listen(fd, maxReaders)); err != nil {
		return err
	}
	defer null.Close()
	serve := Request{Op: serveWatch, Path: absolute(r.Path), Recursive: r.Recursive, Describe: r.Describe}
	_, err = os.StartProcess(os.Args[0], append(os.Args[:1:1], serve.Args()...),
		&os.ProcAttr{Dir: "/", Env: []string{"GOMAXPROCS=1"}, Files: []*os.File{null, null, null, listener}})
	if err != nil {
		return err
	}
	reader, err := r.dialWatch()
	_ = listener.Close() // so that the reader notices if the process dies
	if err != nil {
		return err
	}
	return r.receive(reader, out)
}

var errNoWatch = &Failure{Errno: unix.ENOENT, Field: "watchId", Message: "there is no such watch", Remedy: "start a new one; a watch ends with its instance's processes, and if it is not read for an hour"}

func (r Request) dialWatch() (*os.File, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	if unix.Connect(fd, r.watchAddress()) != nil {
		unix.Close(fd)
		return nil, errNoWatch
	}
	return os.NewFile(uintptr(fd), "watch"), nil
}

func (r Request) readWatch(out io.Writer) error {
	reader, err := r.dialWatch()
	if err != nil {
		return err
	}
	return r.receive(reader, out)
}

func (r Request) receive(reader *os.File, out io.Writer) error {
	defer reader.Close()
	fd := int(reader.Fd())
	if r.Op == EndWatch {
		_ = unix.Send(fd, []byte{0}, unix.MSG_NOSIGNAL) // the response shows a failure
	}
	for until := time.Now().Add(r.Wait); time.Now().Before(until); {
		if n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, int(time.Until(until).Milliseconds())+1); n > 0 {
			break
		}
	}
	_ = unix.Shutdown(fd, unix.SHUT_WR)
	response := bufio.NewReader(reader)
	var failure *Failure
	if line, err := response.ReadBytes('\n'); err != nil || json.Unmarshal(line, &failure) != nil {
		return errNoWatch
	}
	if failure != nil {
		return failure
	}
	_, err := io.Copy(out, response)
	return err
}

// watchServer has one thread, so a reader gets every event that happened before it asked.
type watchServer struct {
	*watcher
	readers []unix.PollFd
	ended   bool
}

func (r Request) serveWatch() error {
	s := &watchServer{watcher: newWatcher(r)}
	for lastRead, idle := time.Now(), 0; !s.ended && idle < idleMinutes; {
		fds := append([]unix.PollFd{{Fd: listenerFD, Events: unix.POLLIN}, {Fd: int32(s.inotify), Events: unix.POLLIN}}, s.readers...)
		if _, err := unix.Poll(fds, int(time.Minute.Milliseconds())); err != nil && !errors.Is(err, unix.EINTR) {
			return err
		}
		if s.readers = fds[2:]; fds[0].Revents != 0 && s.accept() {
			lastRead, idle = time.Now(), 0
		} else if time.Since(lastRead) >= time.Minute {
			lastRead, idle = time.Now(), idle+1
		}
		s.collect()
		s.readers = slices.DeleteFunc(s.readers, s.respond)
	}
	return nil
}

// accept admits root and the watch's own user. On the host's network, a process of another sandbox
// can connect as the same user, but has no pid here.
func (s *watchServer) accept() bool {
	fd, _, err := unix.Accept4(listenerFD, unix.SOCK_CLOEXEC)
	if err != nil {
		return false
	}
	peer, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil || peer.Pid == 0 || peer.Uid != 0 && int(peer.Uid) != os.Getuid() {
		unix.Close(fd)
		return false
	}
	if len(s.readers) == maxReaders { // the oldest one stops waiting
		s.respond(unix.PollFd{Fd: s.readers[0].Fd, Revents: unix.POLLIN})
		s.readers = s.readers[1:]
	}
	_ = unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &unix.Timeval{Sec: 30})
	s.readers = append(s.readers, unix.PollFd{Fd: int32(fd), Events: unix.POLLIN})
	return true
}

// respond reports whether it is done with a reader. A failure comes after the events before it.
func (s *watchServer) respond(reader unix.PollFd) bool {
	if reader.Revents == 0 && len(s.events) == 0 && s.failure == nil {
		return false
	}
	socket := os.NewFile(uintptr(reader.Fd), "reader")
	defer socket.Close()
	n, _, _ := unix.Recvfrom(int(reader.Fd), make([]byte, 1), unix.MSG_DONTWAIT)
	var failure *Failure
	if s.ended = s.ended || n > 0; n <= 0 && len(s.events) == 0 {
		failure = s.failure
	}
	line, _ := json.Marshal(failure) // it has only strings and a number
	if _, err := socket.Write(slices.Concat(line, []byte{'\n'}, s.events)); err == nil {
		s.events, s.ended = nil, s.ended || failure != nil
	}
	return true
}

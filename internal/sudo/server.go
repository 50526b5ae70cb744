package sudo

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/passwd"
)

const address = "@skerry-sudo"

// Listen opens the socket that clients connect to. It does not block.
func Listen() (*os.File, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	socket := os.NewFile(uintptr(fd), "sudo")
	if err := cmp.Or(unix.Bind(fd, &unix.SockaddrUnix{Name: address}), unix.Listen(fd, 128)); err != nil {
		return nil, errors.Join(fmt.Errorf("listen for sudo: %w", err), socket.Close())
	}
	return socket, nil
}

// Serve serves the client on standard input, if it is user. It runs as root and leads a session.
// With keepGroups, the program keeps the host's groups, as the instance's commands do.
func Serve(user string, keepGroups bool) error {
	c := newConnection(os.Stdin)
	catchSignals(make(chan os.Signal, 1)) // a cancellation signals this process too
	err := c.admit(user)
	if err == nil {
		err = c.serve(keepGroups)
	}
	if err != nil {
		return c.Encode(report{Error: err.Error()})
	}
	return nil
}

func (c *connection) admit(user string) error {
	peer, err := unix.GetsockoptUcred(c.fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return err
	}
	if peer.Pid == 0 { // it shares the network, but not the processes
		return errors.New("a command with devices cannot use sudo, because it has its own sandbox; run it as the user root")
	}
	if allowed, err := passwd.LookUp(user); err != nil || allowed.UID != peer.Uid {
		return fmt.Errorf("only the user %s may use sudo in this instance", user)
	}
	return c.Encode(report{})
}

// Positions among a request's descriptors, after the standard streams.
const cwdFile, terminalFile = 3, 4

func (c *connection) receiveFiles() (files []int, err error) {
	control := make([]byte, unix.CmsgSpace(4*(terminalFile+1)))
	_, n, _, _, err := unix.Recvmsg(c.fd, make([]byte, 1), control, unix.MSG_CMSG_CLOEXEC)
	if messages, _ := unix.ParseSocketControlMessage(control[:n]); len(messages) == 1 {
		files, err = unix.ParseUnixRights(&messages[0])
	}
	if len(files) <= cwdFile {
		return nil, cmp.Or(err, errors.New("the request has no descriptors"))
	}
	return files, nil
}

func (c *connection) serve(keepGroups bool) error {
	var r request
	files, err := c.receiveFiles()
	if err != nil {
		return err
	}
	if err := c.Decode(&r); err != nil || len(r.Args) == 0 {
		return errors.New("the request is malformed")
	}
	r.User.NoSetGroups = keepGroups
	pid, err := r.start(files)
	if err != nil {
		return err
	}
	if r.Background {
		return c.Encode(report{})
	}
	for _, fd := range files[:terminalFile] { // a pipe must end when the program closes it
		unix.Close(fd)
	}
	go c.relaySignals(pid)
	status, err := c.await(pid)
	if len(files) > terminalFile { // or else this process's end would hang up the program's background processes
		signal.Ignore(unix.SIGTTOU)
		_ = unix.IoctlSetPointerInt(files[terminalFile], unix.TIOCSPGRP, os.Getpid())
	}
	if err != nil {
		return err
	}
	return c.Encode(report{Status: status})
}

func (r *request) start(files []int) (pid int, err error) {
	if err := cmp.Or(unix.Setrlimit(unix.RLIMIT_LOCKS, &unix.Rlimit{Cur: r.Mark, Max: r.Mark}), unix.Fchdir(files[cwdFile])); err != nil {
		return 0, err
	}
	for _, sig := range r.Ignored {
		signal.Ignore(sig)
	}
	sys := &syscall.SysProcAttr{Credential: &r.User, Setpgid: true}
	if len(files) > terminalFile {
		sys.Foreground, sys.Ctty = true, files[terminalFile]
		if err := unix.IoctlSetInt(sys.Ctty, unix.TIOCSCTTY, 0); err != nil {
			return 0, err
		}
		_ = unix.Fchown(sys.Ctty, int(r.User.Uid), -1) // programs open it again
	}
	err = r.launch(func(program string, args, env []string) (err error) {
		pid, err = syscall.ForkExec(program, args, &syscall.ProcAttr{Env: env, Sys: sys, Files: []uintptr{uintptr(files[0]), uintptr(files[1]), uintptr(files[2])}})
		return err
	})
	return pid, err
}

// relaySignals kills the program if the client dies, because the caller has no right to do that.
func (c *connection) relaySignals(pid int) {
	for sig := syscall.Signal(0); c.Decode(&sig) == nil; {
		if slices.Contains(terminalSignals, sig) {
			_ = unix.Kill(-pid, sig)
		} else {
			_ = unix.Kill(pid, sig)
		}
	}
	_ = unix.Kill(pid, unix.SIGKILL)
}

// await reports the stops of job control, but not the SIGSTOP of a paused instance.
func (c *connection) await(pid int) (status syscall.WaitStatus, err error) {
	for {
		switch _, err = syscall.Wait4(pid, &status, syscall.WUNTRACED, nil); {
		case errors.Is(err, unix.EINTR):
		case err != nil || !status.Stopped():
			return status, err
		case status.StopSignal() != unix.SIGSTOP:
			_ = c.Encode(report{Status: status}) // relaySignals notices a client that has died
		}
	}
}

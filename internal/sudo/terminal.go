package sudo

import (
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// terminal connects the caller's terminal to a new one. The program is in another session, so
// it needs its own for /dev/tty and job control.
type terminal struct {
	fd, peer int
	file     *os.File
	saved    *unix.Termios
	// copied is closed when the output is no longer copied.
	copied chan struct{}
}

func isTerminal(fd int) bool {
	_, err := unix.IoctlGetTermios(fd, unix.TCGETS)
	return err == nil
}

// openTerminal returns nil in a pipeline or in the background, where the keyboard is another program's.
func openTerminal() *terminal {
	saved, err := unix.IoctlGetTermios(0, unix.TCGETS)
	if group, _ := unix.IoctlGetUint32(0, unix.TIOCGPGRP); err != nil || int(group) != unix.Getpgrp() || !isTerminal(1) {
		return nil
	}
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
	if err != nil || unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0) != nil {
		return nil
	}
	peer, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), unix.TIOCGPTPEER, unix.O_RDWR|unix.O_NOCTTY)
	if errno != 0 {
		return nil
	}
	t := &terminal{fd: fd, peer: int(peer), file: os.NewFile(uintptr(fd), "terminal"), saved: saved, copied: make(chan struct{})}
	_ = unix.IoctlSetTermios(t.peer, unix.TCSETS, saved)
	t.resize()
	t.makeRaw()
	go func() { _, _ = io.Copy(struct{ io.Writer }{t.file}, struct{ io.Reader }{os.Stdin}) }() // it ends with the process
	go func() {
		defer close(t.copied)
		_, _ = io.Copy(struct{ io.Writer }{os.Stdout}, struct{ io.Reader }{t.file})
	}()
	return t
}

// replace puts the new terminal in the place of the caller's, and adds it as the controlling one.
func (t *terminal) replace(files []int) []int {
	for i, fd := range files {
		if isTerminal(fd) {
			files[i] = t.peer
		}
	}
	return append(files, t.peer)
}

func (t *terminal) resize() {
	if size, err := unix.IoctlGetWinsize(0, unix.TIOCGWINSZ); err == nil {
		_ = unix.IoctlSetWinsize(t.fd, unix.TIOCSWINSZ, size)
	}
}

// makeRaw and restore do nothing if t is nil.
func (t *terminal) makeRaw() {
	if t == nil {
		return
	}
	raw := *t.saved
	raw.Iflag &^= unix.BRKINT | unix.ISTRIP | unix.INLCR | unix.IGNCR | unix.ICRNL | unix.IXON
	raw.Oflag &^= unix.OPOST
	raw.Lflag &^= unix.ECHO | unix.ECHONL | unix.ICANON | unix.ISIG | unix.IEXTEN
	raw.Cc[unix.VMIN], raw.Cc[unix.VTIME] = 1, 0
	_ = unix.IoctlSetTermios(0, unix.TCSETS, &raw)
}

func (t *terminal) restore() {
	if t != nil {
		_ = unix.IoctlSetTermios(0, unix.TCSETS, t.saved)
	}
}

// close copies what the program has written, without waiting for its background processes.
func (t *terminal) close() {
	_ = t.file.SetReadDeadline(time.Now())
	<-t.copied
	buf := make([]byte, 4<<10)
	for range 64 { // more than a terminal holds
		n, _ := unix.Read(t.fd, buf)
		if n <= 0 {
			break
		}
		_, _ = os.Stdout.Write(buf[:n])
	}
	t.restore()
}

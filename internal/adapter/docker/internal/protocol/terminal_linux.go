package protocol

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/format/termtext"
)

// ShowOnTerminal writes a line to the standard error of a request's client, if that is a terminal.
// It does not use the attached streams: programs read those as the container's output, and docker start has none.
// It skips the listener's own terminal, which shows the log. It also skips docker exec, because a program
// that runs it on a terminal takes all that appears there for the command's output.
func ShowOnTerminal(r *http.Request, text string) {
	pid := clientProcess(r)
	if pid == 0 || strings.Contains(r.URL.Path, "/exec/") {
		return
	}
	name := fmt.Sprintf("/proc/%d/fd/2", pid)
	var theirs, own unix.Stat_t
	if unix.Stat(name, &theirs) != nil || !isPseudoTerminal(&theirs) {
		return
	}
	if unix.Fstat(unix.Stderr, &own) == nil && own.Dev == theirs.Dev && own.Ino == theirs.Ino {
		return
	}
	fd, err := unix.Open(name, unix.O_WRONLY|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	defer unix.Close(fd)
	var opened unix.Stat_t
	if unix.Fstat(fd, &opened) == nil && isPseudoTerminal(&opened) { // the client may have changed it
		_, _ = unix.Write(fd, []byte("skerry: "+termtext.OneLine(text)+"\r\n")) // the terminal may be in raw mode
	}
}

// isPseudoTerminal checks the major numbers of /dev/pts, so that no other device is opened.
func isPseudoTerminal(st *unix.Stat_t) bool {
	const firstMajor, lastMajor = 136, 143
	major := unix.Major(st.Rdev)
	return st.Mode&unix.S_IFMT == unix.S_IFCHR && major >= firstMajor && major <= lastMajor
}

// clientProcess returns 0 unless the client is a visible process of the listener's own user.
func clientProcess(r *http.Request) (pid int32) {
	conn, ok := r.Context().Value(connKey{}).(*net.UnixConn)
	if !ok {
		return 0
	}
	raw, err := conn.SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Control(func(fd uintptr) { // it fails if the client has left
		peer, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED)
		if err == nil && int(peer.Uid) == os.Geteuid() {
			pid = peer.Pid
		}
	})
	return pid
}

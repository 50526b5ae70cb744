package sandboxinit

import (
	"syscall"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// leaderInput is init's end of an interactive leader's input, -1 without one.
// The shim's end of it is made here too and sent over the control socket: init
// alone is inside, where the terminal has to be made, and a pipe made outside
// would stay open in the host command, so that its end could not be seen.
type leaderInput struct {
	fd       int
	terminal bool
}

var noInput = leaderInput{fd: -1}

// openInput must come before the leader, whom the shim lets go only when it has
// its end.
func openInput(control int, i *wire.Input) (leaderInput, error) {
	if i == nil {
		return noInput, nil
	}
	ours, theirs, err := makeInput(i)
	if err != nil {
		return noInput, &wire.StartFailure{Errno: errnoOf(err), What: "open the interactive input"}
	}
	defer unix.Close(theirs)
	if err := wire.Send(control, []byte{wire.MsgStdin}, theirs); err != nil {
		unix.Close(ours)
		return noInput, err
	}
	return leaderInput{ours, i.Terminal != nil}, nil
}

// makeInput gives the command's end and the shim's, of which only the latter
// does not block.
func makeInput(i *wire.Input) (ours, theirs int, err error) {
	if i.Terminal != nil {
		return openTerminal(*i.Terminal)
	}
	var p [2]int
	if err := unix.Pipe2(p[:], unix.O_CLOEXEC); err != nil {
		return -1, -1, err
	}
	if err := unix.SetNonblock(p[1], true); err != nil {
		unix.Close(p[0])
		unix.Close(p[1])
		return -1, -1, err
	}
	return p[0], p[1], nil
}

// openTerminal makes a terminal of the sandbox's own devpts. The command's side
// is opened by the other one, not by a path.
func openTerminal(w wire.WindowSize) (ours, theirs int, err error) {
	theirs, err = unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return -1, -1, err
	}
	ours = -1
	if err = unix.IoctlSetPointerInt(theirs, unix.TIOCSPTLCK, 0); err == nil {
		ours, err = openPeer(theirs)
	}
	if err == nil {
		err = unix.IoctlSetWinsize(ours, unix.TIOCSWINSZ, &unix.Winsize{Row: w.Rows, Col: w.Cols})
	}
	if err == nil {
		err = speakUTF8(ours)
	}
	if err != nil {
		unix.Close(theirs)
		if ours >= 0 {
			unix.Close(ours)
		}
		return -1, -1, err
	}
	return ours, theirs, nil
}

func openPeer(master int) (int, error) {
	fd, _, errno := syscall.Syscall(unix.SYS_IOCTL, uintptr(master), unix.TIOCGPTPEER, unix.O_RDWR|unix.O_NOCTTY|unix.O_CLOEXEC)
	if errno != 0 {
		return -1, errno
	}
	return int(fd), nil
}

// speakUTF8 makes erasing remove whole characters.
func speakUTF8(fd int) error {
	t, err := unix.IoctlGetTermios(fd, unix.TCGETS)
	if err != nil {
		return err
	}
	t.Iflag |= unix.IUTF8
	return unix.IoctlSetTermios(fd, unix.TCSETS, t)
}

// leaderHasIt is called when the leader runs. The end of a pipe goes, so that
// the shim sees when the command closes its own. A terminal's side stays open:
// without it, a command that closes its streams for a moment would look like
// the end of the output.
func (l leaderInput) leaderHasIt() {
	if l.fd >= 0 && !l.terminal {
		unix.Close(l.fd)
	}
}

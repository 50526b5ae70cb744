package shim

import (
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// secondSandbox is the mode of an instance's command that has a sandbox of its own. It stops
// before the instance, whose processes it may depend on.
type secondSandbox struct {
	hostSandbox
	// hold is the connection to the instance's shim. Without one, it is -1, and the daemon
	// cancels the command after the instance has stopped.
	hold int
}

func (s *secondSandbox) start() error {
	s.holdInstance(wire.AskHold)
	return s.hostSandbox.start()
}

func (s *secondSandbox) holdInstance(request string) {
	dir, err := unix.Open(s.p.spec.Join, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	defer unix.Close(dir)
	conn, err := wire.Dial(fmt.Sprintf("/proc/self/fd/%d/%s", dir, execdir.SockFile), unix.SOCK_SEQPACKET)
	if err == nil {
		_ = wire.Send(conn, []byte(request)) // the connection then ends
		s.hold = conn
	}
}

func (s *secondSandbox) descriptors() (end, event int) { return s.reaper.event, s.hold }

func (s *secondSandbox) onEvent() {
	buf := make([]byte, wire.MaxControlMsg)
	n, _, _, _ := wire.Receive(s.hold, buf, 0)
	if reason, stopping := strings.CutPrefix(string(buf[:n]), wire.SaidStopping); stopping {
		s.p.stopWithInstance(reason)
		return
	}
	s.hold = -1
	if n == 0 { // the instance was killed
		s.p.cutGrace()
	}
}

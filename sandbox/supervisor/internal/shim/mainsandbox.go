package shim

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// maxMainEnd allows for a reason of which JSON escapes every byte.
const maxMainEnd = 16 << 10

// mainSandbox is the mode of a main process that has a sandbox of its own.
type mainSandbox struct {
	secondSandbox
	pid uint32 // set once the program runs
	// orphaned is set when the instance has no more to say.
	orphaned bool
}

func (s *mainSandbox) start() error {
	s.holdInstance(wire.AskHoldMain)
	if s.hold < 0 {
		return execdir.ErrJoinEnded
	}
	return s.hostSandbox.start()
}

func (s *mainSandbox) descriptors() (end, event int) {
	if s.orphaned {
		return s.reaper.event, -1
	}
	return s.reaper.event, s.hold
}

func (s *mainSandbox) onEvent() {
	buf := make([]byte, wire.MaxControlMsg)
	n, _, _, _ := wire.Receive(s.hold, buf, 0)
	reason, stopping := strings.CutPrefix(string(buf[:n]), wire.SaidStopping)
	switch {
	case !stopping:
		s.orphaned = true
		s.p.out.cutOff("its processes were killed")
		s.p.kill()
	case s.p.out.cutOff(reason):
		s.terminate()
	}
}

func (s *mainSandbox) terminate() { mainSignals{s.p}.terminate() }

func (s *mainSandbox) receive(msg []byte, pid int) bool {
	if pid != s.p.identity.Init.PID || msg[0] != wire.MsgPID || len(msg) != 5 {
		return s.secondSandbox.receive(msg, pid)
	}
	s.pid = binary.LittleEndian.Uint32(msg[1:])
	return true
}

func (s *mainSandbox) serve(conn int, request []byte, file int) (reply []byte, handled bool) {
	if reply, handled := (mainSignals{s.p}).serve(request); handled {
		return reply, true
	}
	if string(request) != wire.AskStatus {
		return s.secondSandbox.serve(conn, request, file)
	}
	status := s.p.status()
	status.PID = s.pid
	return encode(status), true
}

// finish stops the instance, once the log has all output.
func (s *mainSandbox) finish() error {
	err := s.secondSandbox.finish()
	if s.hold >= 0 {
		_ = wire.Send(s.hold, encode(mainEndOf(s.p))) // its shim may be gone
	}
	return err
}

// followMain is the instance's side of wire.AskHoldMain.
func (in *instance) followMain(conn int) {
	in.relayStop(conn, in.main.stop)
	in.main.end.Store(receiveMainEnd(conn))
	wake(in.main.ended)
}

func receiveMainEnd(conn int) *wire.MainEnd {
	buf := make([]byte, maxMainEnd)
	n, _, _, err := wire.Receive(conn, buf, 0)
	if errors.Is(err, unix.ECONNRESET) { // it left a message unread; its own is still queued
		n, _, _, err = wire.Receive(conn, buf, 0)
	}
	end := &wire.MainEnd{}
	if err != nil || json.Unmarshal(buf[:n], end) != nil {
		return &wire.MainEnd{MainExit: wire.MainExit{Code: wire.CodeLost}, Reason: "its main process was lost"}
	}
	return end
}

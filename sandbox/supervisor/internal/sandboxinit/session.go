package sandboxinit

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// session is one command of an instance. It waits in the runtime's poller, so it needs no thread.
type session struct {
	control  int
	socket   *os.File
	freezer  *freezer
	leader   int
	mark     uint64
	terminal bool
	orders   <-chan byte
	signals  *mainSignals
	// inGrace: the command's other processes may outlive the leader.
	inGrace bool
	// onlyOwnPorts: the instance has the host's network.
	onlyOwnPorts bool
}

func (in *instance) runSession(control int) {
	_ = unix.SetNonblock(control, true) // the descriptor is valid
	s := &session{control: control, socket: os.NewFile(uintptr(control), "session"), freezer: &in.freezer, onlyOwnPorts: in.config.Scope}
	defer s.socket.Close()
	m, err := s.receive()
	var c wire.Command
	if err == nil {
		err = wire.ReadJSON(m.rights[3], &c)
		m.rights = m.rights[:3]
	}
	switch {
	case err != nil:
		closeAll(m.rights)
	case c.Action != "":
		closeAll(m.rights)
		if err = in.act(c); err == nil {
			_ = wire.Send(control, wire.LeaderEnd{}.Encode())
		}
	default:
		err = s.run(in, inherit(c, in.defaults), m)
	}
	if err != nil {
		_ = wire.Send(control, asStartFailure(err).Encode())
	}
}

func (s *session) receive() (m meeting, err error) {
	raw, err := s.socket.SyscallConn()
	if err != nil {
		return m, err
	}
	waited := raw.Read(func(uintptr) bool {
		m, err = receiveConfig(s.control)
		return !errors.Is(err, unix.EAGAIN)
	})
	if err == nil && len(m.rights) != 4 {
		err = fmt.Errorf("a session came with %d descriptors", len(m.rights))
	}
	return m, errors.Join(waited, err)
}

func closeAll(fds []int) {
	for _, fd := range fds {
		unix.Close(fd)
	}
}

// run returns an error only if the command did not start.
func (s *session) run(in *instance, c wire.Command, m meeting) error {
	plan, err := planPlaced(c, in.config.Limits, in.aliases, in.nest)
	input := noInput
	if err == nil {
		input, err = openInput(s.control, m.config.Input)
	}
	var ended <-chan ending
	if err == nil {
		plan.stdio = m.rights
		plan.setInput(input)
		s.leader, ended, err = in.fork(plan)
	}
	closeAll(m.rights)
	input.leaderHasIt()
	if input.terminal {
		defer unix.Close(input.fd)
	}
	if err != nil {
		return err
	}
	s.mark, s.terminal, s.signals = plan.mark, input.terminal, plan.signals
	if c.ReportPID && (!c.ConfirmExec || plan.executes()) {
		_ = wire.Send(s.control, binary.LittleEndian.AppendUint32([]byte{wire.MsgPID}, uint32(plan.ownPID))) // the caller may have left
	}
	end, stopped := s.await(ended, c.KillRest)
	if err := plan.awaitExec(c.Args[0]); err != nil {
		return err
	}
	if stopped == nil && plan.diedWithNest(end.status) { // the shim must know the cause before it learns of this end
		select {
		case <-in.stopped:
		case <-s.orders:
		}
	}
	if in.overLimit.Load() == s.mark {
		_ = wire.Send(s.control, []byte{wire.MsgTooMany}) // the caller may have left
		stopped = s.orders
	}
	var usage wire.Usage
	wire.AddUsage(&usage, &end.usage)
	_ = wire.Send(s.control, wire.LeaderEnd{Status: s.signals.status(end.status), MaxRSS: usage.MaxRSSBytes}.Encode()) // the caller may have left
	_ = wire.Send(s.control, wire.EncodeUsage(usage))
	if stopped != nil {
		s.awaitRest(stopped)
	}
	return nil
}

// await obeys the caller until the leader ends. If the command's other processes must end too,
// it also returns the caller's further orders.
func (s *session) await(ended <-chan ending, killRest bool) (end ending, stopped <-chan byte) {
	orders := s.readOrders()
	s.orders = orders
	for {
		select {
		case end = <-ended:
			s.leader = 0
			if killRest && !s.inGrace {
				s.obey(wire.MsgKill)
				return end, orders
			}
			return end, stopped
		case order := <-orders:
			s.obey(order)
			if order == wire.MsgTerm || order == wire.MsgTermMain || order == wire.MsgKill {
				stopped = orders
			}
		}
	}
}

// awaitRest returns when no process of the command is left.
func (s *session) awaitRest(orders <-chan byte) {
	for pause := time.Millisecond; len(marked(s.mark)) > 0; pause = min(2*pause, 100*time.Millisecond) {
		select {
		case order := <-orders:
			s.obey(order)
		case <-time.After(pause):
		}
	}
}

// maxOrders is more than a caller sends: one each of hang-up, terminate and kill, and a burst of signals.
const maxOrders = 256

// readOrders takes the end of the socket for an order to kill.
func (s *session) readOrders() <-chan byte {
	orders := make(chan byte, maxOrders)
	go func() {
		for open, buf := true, make([]byte, 16); open; {
			n, err := s.socket.Read(buf)
			if open = err == nil; !open {
				buf[0] = wire.MsgKill
			}
			if q, ok := wire.ParseConnectRequest(buf[:n]); ok {
				s.connect(q)
				continue
			}
			select {
			case orders <- buf[0]:
			default:
			}
		}
	}()
	return orders
}

// connect responds on a copy of the socket, because the session may end meanwhile.
func (s *session) connect(q wire.ConnectRequest) {
	raw, err := s.socket.SyscallConn()
	if err != nil {
		return
	}
	_ = raw.Control(func(fd uintptr) {
		if control, err := unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0); err == nil {
			go func() {
				defer unix.Close(control)
				answerConnect(control, q, s.onlyOwnPorts)
			}()
		}
	})
}

func (s *session) obey(order byte) {
	switch order {
	case wire.MsgTerm:
		signalEach(s.processes(), unix.SIGTERM, unix.SIGCONT)
	case wire.MsgTermMain:
		s.inGrace = true
		go mainFirst{leader: s.leader, members: func() []int { return marked(s.mark) }, terminal: s.terminal}.run()
	case wire.MsgHangUp:
		signalEach(s.processes(), unix.SIGHUP, unix.SIGCONT)
		go repeatHangUp(func() []int { return marked(s.mark) })
	case wire.MsgKill:
		killEach(s.processes)
	case wire.MsgResume:
		_ = s.freezer.act(wire.ActionResume) // it knows that action
	default:
		if isSignalOrder(order) && s.leader != 0 {
			s.freezer.mu.Lock() // it may stop the process for a moment
			defer s.freezer.mu.Unlock()
			s.signals.obey(s.leader, order)
		}
	}
}

// processes includes a leader that has no mark yet, and the leader's own parent, which a pause stops too.
func (s *session) processes() []int {
	pids := marked(s.mark)
	if s.leader != 0 && !slices.Contains(pids, s.leader) {
		pids = append(pids, s.leader)
	}
	if parent := parentOf(s.leader); parent != 0 {
		pids = append(pids, parent)
	}
	return pids
}

package shim

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// readControl handles all waiting messages; false when nobody is left to send.
func (p *process) readControl() bool {
	buf := make([]byte, wire.MaxControlMsg)
	for {
		n, pid, file, err := wire.Receive(p.child.control, buf, unix.MSG_DONTWAIT)
		if errors.Is(err, unix.EAGAIN) {
			return true
		}
		if errors.Is(err, unix.ECONNRESET) { // init left a message unread; its own are still queued
			continue
		}
		if err != nil || n == 0 {
			return false
		}
		p.handle(buf[:n], pid, file)
		if file >= 0 {
			unix.Close(file)
		}
	}
}

// handle acts on one message; the descriptor with it stays the caller's.
func (p *process) handle(msg []byte, pid, file int) {
	if p.mode.receive(msg, pid) || pid != p.identity.Init.PID {
		return
	}
	switch msg[0] {
	case wire.MsgStdin:
		if file >= 0 {
			p.gotInput(file)
		}
	case wire.MsgNetlink:
		p.network.connect(p, sandboxnet.Netlink(file))
	case wire.MsgConnected:
		p.connects.connected(msg, file)
	case wire.MsgFail:
		if f, ok := wire.ParseStartFailure(msg); ok {
			p.out.startFailed(f)
		}
	case wire.MsgUsage:
		if u, ok := wire.ParseUsage(msg); ok {
			p.out.usage = &u
		}
	case wire.MsgLeftovers:
		if len(msg) == 5 {
			p.out.leftover = binary.LittleEndian.Uint32(msg[1:])
		}
	case wire.MsgTooMany:
		if p.out.cause == "" && p.out.end == nil {
			p.out.cause, p.out.limit = wire.KindQuotaExceeded, "processes"
			p.out.reason = fmt.Sprintf("the sandbox had more than %d processes and threads", p.spec.Limits.MaxProcs)
			p.kill()
		}
	case wire.MsgEnd:
		if end, ok := wire.ParseLeaderEnd(msg); ok {
			p.leaderEnded(end)
		}
	}
}

func (p *process) leaderEnded(end wire.LeaderEnd) {
	p.out.end = &end
	p.deadline = time.Time{} // init limits what is left by the drain time
	if !p.inGrace() {
		p.ended = time.Now()
		if p.input != nil {
			p.input.shut()
		}
		p.pump.hurry()
	}
	if p.out.cause == "" {
		p.killAt = p.ended.Add(p.spec.Drain + p.spec.Grace) // should init fail to
	}
}

// startOutput begins to keep the pipes' output. A terminal comes from init instead; see gotInput.
func (p *process) startOutput() {
	if p.input == nil || !p.input.terminal {
		p.startPump(p.child.out)
	}
}

// startPump begins to keep the output, of which out is the first stream.
func (p *process) startPump(out int) {
	if out != p.child.out {
		unix.Close(p.child.out)
	}
	p.pump = newPump(p.log, out, p.child.err)
	p.pump.size = [2]pipeSize{newPipeSize(&p.spec), newPipeSize(&p.spec)}
	p.pump.waiter = p.newWaiter()
	p.child.out, p.child.err = -1, -1
	p.pump.stop, _ = unix.Eventfd(0, unix.EFD_CLOEXEC) // without one, it waits for the pipes to close
	go p.pump.run()
}

// gotInput takes a copy of the descriptor that init sent: the write end of a
// pipe, or the shim's side of a terminal, which carries the output as well.
func (p *process) gotInput(file int) {
	if p.input == nil || p.input.arrived || p.out.broken != "" {
		return
	}
	fd, err := unix.FcntlInt(uintptr(file), unix.F_DUPFD_CLOEXEC, 0)
	if err == nil && p.input.terminal {
		var out int
		if out, err = unix.FcntlInt(uintptr(file), unix.F_DUPFD_CLOEXEC, 0); err == nil {
			p.startPump(out)
		}
	}
	if err != nil {
		p.breakOff("take over the input: " + err.Error())
		return
	}
	if p.spec.SmallPipes {
		wire.ResizePipe(file, wire.SmallPipe)
	}
	p.input.opened(fd)
}

package shim

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// readControl handles all waiting messages; false when nobody is left to send.
func (r *run) readControl() bool {
	buf := make([]byte, wire.MaxControlMsg)
	for {
		n, pid, file, err := wire.Receive(r.child.control, buf, unix.MSG_DONTWAIT)
		if errors.Is(err, unix.EAGAIN) {
			return true
		}
		if errors.Is(err, unix.ECONNRESET) { // init left a message unread; its own are still queued
			continue
		}
		if err != nil || n == 0 {
			return false
		}
		if r.handle(buf[:n], pid, file); file >= 0 {
			unix.Close(file)
		}
	}
}

// handle acts on one message; the descriptor with it stays the caller's.
func (r *run) handle(msg []byte, pid, file int) {
	switch msg[0] {
	case wire.MsgStdin:
		if pid == r.identity.Init.PID && file >= 0 {
			r.gotInput(file)
		}
	case wire.MsgConnected:
		if pid == r.identity.Init.PID {
			r.connected(msg, file)
		}
	case wire.MsgHello:
		r.hello(pid)
	case wire.MsgReady:
		r.ready(pid)
	case wire.MsgFail:
		if f, ok := wire.ParseStartFailure(msg); ok && pid == r.identity.Init.PID {
			r.startFailed(f)
		}
	case wire.MsgUsage:
		if u, ok := wire.ParseUsage(msg); ok && pid == r.identity.Init.PID {
			r.out.usage = &u
		}
	case wire.MsgPID:
		if len(msg) == 5 && pid == r.identity.Init.PID && r.guest != nil {
			r.guest.pid = binary.LittleEndian.Uint32(msg[1:])
		}
	case wire.MsgLeftovers:
		if len(msg) == 5 && pid == r.identity.Init.PID {
			r.out.leftover = binary.LittleEndian.Uint32(msg[1:])
		}
	case wire.MsgTooMany:
		if pid == r.identity.Init.PID && r.out.cause == "" && r.out.end == nil {
			r.out.cause, r.out.limit = wire.KindQuotaExceeded, "processes"
			r.out.reason = fmt.Sprintf("the sandbox had more than %d processes and threads", r.spec.Limits.MaxProcs)
			r.kill()
		}
	case wire.MsgEnd:
		if end, ok := wire.ParseLeaderEnd(msg); ok && pid == r.identity.Init.PID {
			r.noteInstanceStop()
			r.out.end = &end
			r.deadline = time.Time{} // init bounds what is left by the drain time
			if !r.inGrace() {
				r.ended = time.Now()
				r.endInput()
				r.pump.hurry()
			}
			if r.out.cause == "" {
				r.killAt = r.ended.Add(r.spec.Drain + r.spec.Grace) // should init fail to
			}
		}
	}
}

// hello learns who init is. It is a child of bwrap, and not reaped while bwrap
// lives, so its pid can't have been reused.
//
// An init that could start nothing ends at once, and bwrap after it: both may be
// gone before its messages are read. Those are its own all the same, since init
// alone has the other end of the socket until it starts the command. Its start
// time stays zero then, which is no process's.
func (r *run) hello(pid int) {
	id, parent, err := proc.Identify(pid)
	gone := errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ESRCH)
	ours := gone || err == nil && (parent == r.child.pid || parent == os.Getpid())
	if r.spec.Launch == wire.LaunchConnect {
		ours = pid == r.child.pid // admitted, and held by a pidfd
		gone = gone || ours && errors.Is(r.visitor.Signal(r.initFD, 0), unix.ESRCH)
	}
	if !ours || !gone && err != nil || r.identity.Init.PID != 0 {
		r.breakOff(fmt.Sprintf("init reported itself as process %d, which isn't the sandbox's", pid))
		return
	}
	if gone {
		id = proc.ID{PID: pid}
	}
	r.identity.Init = id
	if r.initFD < 0 && !gone {
		if fd, err := unix.PidfdOpen(pid, 0); err == nil {
			r.initFD = fd
		}
	}
	r.reaper.setInit(id, r.initFD)
	if r.out.broken != "" {
		return // killed already
	}
	// From here on the streams carry the command's output, not bwrap's. Where
	// they are a terminal, that comes from init; see gotInput.
	if r.input == nil || !r.input.terminal {
		r.startPump(r.child.out)
	}
}

// startPump begins to keep the output, of which out is the first stream.
func (r *run) startPump(out int) {
	if out != r.child.out {
		unix.Close(r.child.out)
	}
	r.pump = newPump(r.log, out, r.child.err)
	r.child.out, r.child.err = -1, -1
	if r.standby != nil || r.guest != nil {
		r.pump.stop, _ = unix.Eventfd(0, unix.EFD_CLOEXEC) // without one, it waits for the pipes to close
	}
	go r.pump.run()
}

// gotInput takes a copy of the descriptor that init sent: the write end of a
// pipe, or the shim's side of a terminal, which carries the output as well.
func (r *run) gotInput(file int) {
	if r.input == nil || r.input.arrived || r.out.broken != "" {
		return
	}
	fd, err := unix.FcntlInt(uintptr(file), unix.F_DUPFD_CLOEXEC, 0)
	if err == nil && r.input.terminal {
		var out int
		if out, err = unix.FcntlInt(uintptr(file), unix.F_DUPFD_CLOEXEC, 0); err == nil {
			r.startPump(out)
		}
	}
	if err != nil {
		r.breakOff("take over the input: " + err.Error())
		return
	}
	r.input.opened(fd)
}

// endInput: the command has ended and reads no more.
func (r *run) endInput() {
	if r.input != nil {
		r.input.shut()
	}
}

// ready puts the waiting leader into its control groups, makes the sandbox
// findable after a crash, and lets the leader go.
func (r *run) ready(pid int) {
	if r.leader != 0 || r.out.cause != "" || r.out.broken != "" {
		return
	}
	if r.input != nil && !r.input.arrived {
		r.breakOff("init gave no input for an interactive command")
		return
	}
	err := r.toEnter().Enter(pid)
	if err := setAffinity(pid, r.spec.CPUs); err != nil {
		r.notes = append(r.notes, err.Error())
	}
	if err == nil && r.spec.Join != "" {
		err = checkJoined(pid, r.spec.Join)
	}
	if err == nil {
		err = limitTmpfs(pid, r.spec.Tmpfs, r.deadline)
	}
	if err == nil && r.spec.SealMounts {
		err = sealMounts(pid, r.deadline)
	}
	if err == nil && r.standby != nil {
		err = r.awaitAssignment()
	}
	if err == nil {
		err = r.shimFile.PublishJSON("identity", r.identity)
	}
	if err == nil {
		r.started = time.Now()
		err = wire.Send(r.child.control, []byte{wire.MsgGo})
	}
	if err != nil {
		r.breakOff(err.Error())
		return
	}
	r.leader = pid
	if r.hungUp {
		r.hangUp()
	}
	if r.quota != nil {
		r.quota.next = r.started.Add(quotaInterval)
		r.quota.watcher.HeldBy(r.identity.Init.PID)
	}
	r.deadline = time.Time{}
	if r.spec.Timeout > 0 {
		r.deadline = r.started.Add(r.spec.Timeout)
	}
}

// setAffinity gives the waiting leader, and so all that it starts, the spec's
// processors. The kernel never allows more than the daemon's cpuset. It is a
// truth told to the code, not a limit: code may choose others within the
// cpuset, and its quota holds there as well.
func setAffinity(pid int, cpus []int) error {
	if len(cpus) == 0 {
		return nil
	}
	var set unix.CPUSet
	for _, cpu := range cpus {
		set.Set(cpu)
	}
	if err := unix.SchedSetaffinity(pid, &set); err != nil {
		return fmt.Errorf("the command saw all CPUs of the host, not those of its limit: %w", err)
	}
	return nil
}

package shim

import (
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/memwatch"
	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// sandbox is what the modes with a sandbox of their own share: its init and its cgroups.
type sandbox struct {
	p       *process
	cgroups proc.Cgroups
	oom     *proc.OOMCounter // nil until the leader is confined
	memory  *memwatch.Watch  // nil unless it enforces the memory limit
	// shimFile becomes the identity.
	shimFile *execdir.PendingFile
	reaper   *reaper
	initFD   int // pidfd, -1 while unknown
}

func (s *sandbox) becomeReaper() (err error) {
	if s.reaper, err = newReaper(); err != nil {
		return err
	}
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("become subreaper: %w", err)
	}
	return nil
}

// prepare gets ready what the command's start needs.
func (s *sandbox) prepare() (err error) {
	p := s.p
	if err := p.openFiles(); err != nil {
		return err
	}
	if s.shimFile, err = execdir.NewPendingFile(p.dir, execdir.ShimFile); err != nil {
		return err
	}
	if p.identity.BootID, err = proc.BootID(); err != nil {
		return err
	}
	if p.identity.Shim, _, err = proc.Identify(os.Getpid()); err != nil {
		return err
	}
	if err := s.toEnter().Create(); err != nil {
		return err
	}
	if p.quota, err = openQuota(p, p.spec.Quota); err != nil {
		return err
	}
	if err := p.network.openRouter(p); err != nil {
		return err
	}
	if p.server, err = listen(p); err != nil {
		return err
	}
	p.checkCancel() // whoever cancelled before the socket was there has left a file
	return nil
}

// handshake handles the two messages that precede the command. identify returns false if a
// process is not the sandbox's init.
func (s *sandbox) handshake(msg []byte, pid int, identify func(pid int) (proc.ID, bool)) (handled bool) {
	switch msg[0] {
	case wire.MsgHello:
		id, ours := identify(pid)
		if !ours || s.p.identity.Init.PID != 0 {
			s.p.breakOff(fmt.Sprintf("init reported itself as process %d, which isn't the sandbox's", pid))
			return true
		}
		s.adoptInit(id)
	case wire.MsgReady:
		if s.confine(pid) {
			s.letGo(pid)
		}
	default:
		return false
	}
	return true
}

// goneInit is the identity of an init that could start nothing, and ended before its messages
// were read. Those are its own, since only init has the other end of the socket until it starts
// the command. No process has the start time zero.
func goneInit(pid int) proc.ID { return proc.ID{PID: pid} }

func isGone(err error) bool { return errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ESRCH) }

func (s *sandbox) adoptInit(id proc.ID) {
	s.p.identity.Init = id
	if s.initFD < 0 && id != goneInit(id.PID) {
		if fd, err := unix.PidfdOpen(id.PID, 0); err == nil {
			s.initFD = fd
		}
	}
	s.reaper.setInit(id, s.initFD)
	if s.p.out.broken == "" { // from here on the pipes carry the command's output, not bubblewrap's
		s.p.startOutput()
	}
}

// confine applies the limits to the waiting leader, and reports whether it may run.
func (s *sandbox) confine(pid int) bool {
	p := s.p
	if p.leader != 0 || p.out.cause != "" || p.out.broken != "" {
		return false
	}
	if p.input != nil && !p.input.arrived {
		p.breakOff("init gave no input for an interactive command")
		return false
	}
	s.oom = s.cgroups.CountOOM()
	lowerScores(&p.spec, p.identity.Init.PID, pid)
	err := s.toEnter().Enter(pid)
	if err := setAffinity(pid, p.spec.CPUs); err != nil {
		p.notes = append(p.notes, err.Error())
	}
	if err == nil {
		err = s.lowerProcessLimit(pid)
	}
	if err == nil && p.spec.Join != "" {
		err = checkJoined(pid, p.spec.Join)
	}
	if err == nil {
		err = limitTmpfs(pid, p.spec.Tmpfs, p.deadline)
	}
	if err == nil && p.spec.SealMounts {
		err = sealMounts(pid, p.deadline)
	}
	if err == nil {
		err = s.openMemoryWatch()
	}
	if err != nil {
		p.breakOff(err.Error())
	}
	return err == nil
}

// lowerProcessLimit applies a profile's limit to the cgroups. An instance's leader is init, whose threads do not count.
func (s *sandbox) lowerProcessLimit(leader int) error {
	spec := &s.p.spec
	limit := processLimit(spec)
	if limit == spec.Limits.MaxProcs {
		return nil
	}
	if spec.Serve {
		threads, err := proc.Numbers(fmt.Sprintf("/proc/%d/task", leader))
		if err != nil {
			return err
		}
		limit = min(limit+uint64(len(threads)), spec.Limits.MaxProcs)
	}
	return s.cgroups.LimitProcesses(limit)
}

// letGo makes the sandbox findable after a crash, and then lets the leader run.
func (s *sandbox) letGo(pid int) {
	p := s.p
	p.holder.send(pid)
	err := s.shimFile.PublishJSON("identity", p.identity)
	if err == nil {
		p.started = time.Now()
		err = wire.Send(p.child.control, []byte{wire.MsgGo})
	}
	if err != nil {
		p.breakOff(err.Error())
		return
	}
	p.leader = pid
	s.memory.Start()
	if server := s.reaper.imageServer; server != nil {
		go s.countImageServer(server)
	}
	if p.hungUp {
		p.hangUp()
	}
	if p.quota != nil {
		p.quota.next = p.started.Add(quotaInterval)
		p.quota.watcher.HeldBy(p.identity.Init.PID)
	}
	p.startTimeout()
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

func (s *sandbox) serve(_ int, request []byte, _ int) (reply []byte, handled bool) {
	switch {
	case string(request) != wire.AskAbort:
		return nil, false
	case s.initFD >= 0:
		return []byte(wire.SaidBegun), true
	}
	return []byte(wire.SaidOK), true
}

func (s *sandbox) terminate() { s.p.terminate() }

func (s *sandbox) kill() { s.reaper.kill() }

func (*sandbox) release() {}

// endedInSetup reports whether the sandbox ended before its output began, for no known cause.
func (s *sandbox) endedInSetup() bool {
	p := s.p
	return p.pump == nil && p.child.err >= 0 && p.out.broken == "" && p.out.cause == ""
}

// measure is called when the command's processes are dead and the cgroups still exist.
func (s *sandbox) measure() (u wire.Usage) {
	s.memory.Stop()
	s.p.out.oomKills = s.oom.Read()
	s.p.quota.noteFullProject()
	s.p.noteRefusedForks(s.cgroups, 0)
	switch {
	case s.p.out.usage != nil:
		u = *s.p.out.usage
	case s.reaper != nil:
		u = s.reaper.usage()
	}
	u.PeakMemoryBytes = s.cgroups.PeakMemory()
	if user, system, ok := s.cgroups.CPUTime(); ok && user+system > u.UserMicros+u.SystemMicros {
		u.UserMicros, u.SystemMicros = user, system
	}
	return u
}

// remove takes the last output of a sandbox that has ended, and removes its cgroups.
func (s *sandbox) remove() wire.Usage {
	s.p.drain(false)
	usage := s.measure()
	s.cgroups.Kill()
	if err := s.cgroups.Remove(); err != nil {
		s.p.notes = append(s.p.notes, err.Error())
	}
	return usage
}

func (s *sandbox) finish() error {
	usage := s.remove()
	return s.p.record(s.p.verdict(usage))
}

package ondemand

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/prometheus/procfs"

	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func (s *site) processes(match func(procfs.Proc) bool) (found []procfs.ProcStat) {
	all, err := procfs.AllProcs()
	s.owner.Check(err)
	for _, p := range all {
		if stat, err := p.Stat(); err == nil && stat.State != "Z" && match(p) {
			found = append(found, stat)
		}
	}
	return found
}

// servers returns the file servers of this site's sandboxes.
func (s *site) servers() []procfs.ProcStat {
	return s.processes(func(p procfs.Proc) bool {
		argv, _ := p.CmdLine()
		return len(argv) == 3 && argv[1] == "image-files" && strings.Contains(argv[2], `"`+s.Dir+"/")
	})
}

func (s *site) awaitServers(n int) {
	s.T.Helper()
	s.Eventually(fmt.Sprint(n, " file servers run"), func() bool { return len(s.servers()) == n })
}

func (s *site) signalServers(signal syscall.Signal) {
	for _, p := range s.servers() {
		_ = syscall.Kill(p.PID, signal) // it may just have ended
	}
}

// killServed releases the sandboxes that a failed test has left waiting.
func (s *site) killServed() { s.signalServers(syscall.SIGKILL) }

// served returns the supervisors that have a file server, and all their descendants.
func (s *site) served() (family []procfs.ProcStat) {
	all, servers := s.processes(func(procfs.Proc) bool { return true }), s.servers()
	for _, p := range all {
		if slices.ContainsFunc(servers, func(server procfs.ProcStat) bool { return server.PPID == p.PID }) {
			family = append(family, p)
		}
	}
	for i := 0; i < len(family); i++ {
		for _, p := range all {
			if p.PPID == family[i].PID {
				family = append(family, p)
			}
		}
	}
	return family
}

// awaitGone waits until some processes have ended, and no other has a mount of this site's images.
func (s *site) awaitGone(family []procfs.ProcStat) {
	s.T.Helper()
	waittest.For(s.T, "no process or mount is left", func() error {
		left := s.processes(func(p procfs.Proc) bool {
			now, _ := p.Stat()
			mounts, _ := os.ReadFile(fmt.Sprintf("/proc/%d/mounts", p.PID))
			return strings.Contains(string(mounts), "skerry-image "+s.Dir+"/") ||
				slices.ContainsFunc(family, func(old procfs.ProcStat) bool { return old.PID == p.PID && old.Starttime == now.Starttime })
		})
		if len(left) > 0 {
			return fmt.Errorf("%d are left, such as %s in the state %s", len(left), left[0].Comm, left[0].State)
		}
		return nil
	})
	s.awaitServers(0)
}

// hold starts a command that waits for release, which needs no daemon.
func (s *site) hold(o *skerryv1.RunOptions, command string) (id string) {
	s.T.Helper()
	id = s.begin(o, readPrograms+"; tail -f /dev/null; "+command)
	s.awaitGate()
	return id
}

func (s *site) awaitGate() {
	s.T.Helper()
	before := len(s.gates)
	s.Eventually("the command waits", func() bool {
		s.gates = slices.DeleteFunc(s.served(), func(p procfs.ProcStat) bool { return p.Comm != "tail" })
		return len(s.gates) > before
	})
}

func (s *site) release() {
	for _, p := range s.gates {
		s.owner.Check(syscall.Kill(p.PID, syscall.SIGKILL))
	}
	s.gates = nil
}

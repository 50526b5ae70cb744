// Package pidorigin decides whether a process that a vendor's tool lists belongs to a sandbox.
package pidorigin

import (
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"skerry.internal/npu"
)

const (
	// initialNamespace is the kernel's PROC_PID_INIT_INO.
	initialNamespace = "pid:[4026531836]"
	// flagExiting is PF_EXITING, which zombies have too.
	flagExiting = 4
	maxDepth    = 256
)

// Finder reads only files that every user may read, and that do not block on a hung process.
type Finder struct {
	proc       fs.FS
	self       int
	supervisor string
	// hostPIDs is set if the tool's PIDs are certainly those of proc.
	hostPIDs bool
}

// New returns a Finder for sandboxes that the program at a path supervises.
func New(shim string) Finder {
	namespace, _ := os.Readlink("/proc/self/ns/pid")
	return Finder{proc: os.DirFS("/proc"), self: os.Getpid(), supervisor: comm(shim), hostPIDs: namespace == initialNamespace}
}

// comm is the kernel's name for a process of a program.
func comm(program string) string {
	name := filepath.Base(program)
	return name[:min(len(name), 15)]
}

// Of implements npu.HealthConfig.Origin. A process in another runner's sandbox also counts as our own.
func (f Finder) Of(listed npu.Process, lease string) npu.Origin {
	p, found := f.read(listed.PID)
	if !found && f.hostPIDs {
		if _, visible := f.read(1); visible { // hidepid would hide our own subordinate users too
			return npu.OriginAbsent
		}
	}
	if !found || p.exiting || !f.hostPIDs && p.name != comm(listed.Name) {
		return npu.OriginUnknown
	}
	// With containerd, the supervisor is not an ancestor.
	cgroups, err := fs.ReadFile(f.proc, strconv.Itoa(listed.PID)+"/cgroup")
	if holder, _, _ := strings.Cut(lease, "/"); holder != "" && strings.Contains(string(cgroups), holder) {
		return npu.OriginOwn
	}
	for depth := 0; found && err == nil && depth < maxDepth; depth++ {
		switch {
		case p.name == f.supervisor, p.parent == f.self:
			return npu.OriginOwn
		case p.parent <= 1:
			return npu.OriginOutside
		}
		p, found = f.read(p.parent)
	}
	return npu.OriginUnknown
}

type process struct {
	name    string
	parent  int
	exiting bool
}

func (f Finder) read(pid int) (process, bool) {
	stat, _ := fs.ReadFile(f.proc, strconv.Itoa(pid)+"/stat")
	return parseStat(string(stat))
}

func parseStat(stat string) (process, bool) {
	from, to := strings.IndexByte(stat, '('), strings.LastIndexByte(stat, ')')
	fields := strings.Fields(stat[to+1:])
	if from < 0 || to < from || len(fields) < 7 {
		return process{}, false
	}
	parent, err := strconv.Atoi(fields[1])
	flags, _ := strconv.ParseUint(fields[6], 10, 64)
	return process{name: stat[from+1 : to], parent: parent, exiting: flags&flagExiting != 0}, err == nil
}

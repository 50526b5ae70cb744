package execution

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"

	"skerry.internal/sandbox/supervisor"
)

// oomCounter is the file in which the kernel counts the OOM kills in the daemon's own
// cgroup. Executions without cgroups share that one, as in a batch job. It may be empty.
type oomCounter string

var (
	memoryV1 = regexp.MustCompile(`(?m)^\d+:memory:(/.*)$`)
	unified  = regexp.MustCompile(`(?m)^0::(/.*)$`)
	oomKills = regexp.MustCompile(`(?m)^oom_kill (\d+)$`)
)

// findOOMCounter takes the text of /proc/self/cgroup and the directory of the cgroup mounts.
func findOOMCounter(own []byte, root string) oomCounter {
	if m := memoryV1.FindSubmatch(own); m != nil {
		return oomCounter(filepath.Join(root, "memory", string(m[1]), "memory.oom_control"))
	}
	m := unified.FindSubmatch(own)
	if m == nil {
		return ""
	}
	for group := filepath.Clean(string(m[1])); ; group = filepath.Dir(group) { // a leaf may lack the controller
		file := filepath.Join(root, group, "memory.events")
		if _, err := os.Stat(file); err == nil {
			return oomCounter(file)
		} else if group == "/" {
			return ""
		}
	}
}

// read returns nil if the count is unknown.
func (c oomCounter) read() *uint64 {
	if c == "" {
		return nil
	}
	text, _ := os.ReadFile(string(c))
	m := oomKills.FindSubmatch(text)
	if m == nil {
		return nil
	}
	n, _ := strconv.ParseUint(string(m[1]), 10, 64)
	return &n
}

// explain blames memory for a SIGKILL, also one that a shell reports, if the kernel has
// killed a process since the count was before.
func (c oomCounter) explain(exit supervisor.Exit, before *uint64) supervisor.Exit {
	killed := exit.Kind == supervisor.KindSignaled && exit.Signal == "SIGKILL" || exit.Kind == supervisor.KindExited && exit.Code != nil && *exit.Code == 137
	if !killed || before == nil {
		return exit
	}
	if now := c.read(); now != nil && *now > *before {
		exit.Kind, exit.Limit, exit.Detail = supervisor.KindOOMKilled, "memory", "the kernel killed a process: the memory that all commands on this runner share ran out"
	}
	return exit
}

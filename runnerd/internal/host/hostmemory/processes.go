package hostmemory

import (
	"os"
	"slices"
	"strconv"
)

type process struct {
	parent int
	// size leaves out mapped files.
	size int64
	// score is its oom_score_adj. Only Kills reads it.
	score int64
}

// processes are by pid.
type processes map[int]process

// scan skips names that are not the pid of a process.
func (s system) scan(names []string) processes {
	all := processes{}
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil {
			continue
		}
		if status := read(s.proc(name, "status")); status != "" {
			all[pid] = process{parent: int(status.sum("PPid")), size: status.sum("RssAnon", "RssShmem")}
		}
	}
	return all
}

func (s system) scanAll() processes {
	dir, err := os.Open(s.proc())
	if err != nil {
		return nil
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(0) // a part is better than nothing
	return s.scan(names)
}

// lineage returns a process and its ancestors. Reused pids can make a cycle.
func (all processes) lineage(pid int) (pids []int) {
	for ; pid != 0 && !slices.Contains(pids, pid); pid = all[pid].parent {
		pids = append(pids, pid)
	}
	return pids
}

// sizes adds each process to the nearest of its ancestors that is one of roots.
func (all processes) sizes(roots []int) map[int]int64 {
	sizes, children := map[int]int64{}, map[int][]int{}
	for _, root := range roots {
		sizes[root] = 0
	}
	for pid, p := range all {
		if _, root := sizes[pid]; !root {
			children[p.parent] = append(children[p.parent], pid)
		}
	}
	for root := range sizes {
		for rest := []int{root}; len(rest) > 0; rest = append(rest[1:], children[rest[0]]...) {
			sizes[root] += all[rest[0]].size
		}
	}
	return sizes
}

package hostmemory

import (
	"os"
	"slices"
	"strconv"
	"sync"
	"time"
)

// Room uses a sum of processes for scanLife, and the kernel's sum of all cgroups for poolLife.
const scanLife, poolLife = 3 * time.Second, 100 * time.Millisecond

// codeBytes is the page cache that the daemon and the supervisors need, where no reserve covers it.
const codeBytes = 32 << 20

// Allocation is the host's memory, within the limits of the cgroups that enclose the daemon.
type Allocation struct {
	Size   int64
	system system
	limits map[cgroup]int64
}

// FindAllocation reads the limits once.
func FindAllocation() Allocation { return system("/").allocation() }

func (s system) allocation() Allocation {
	host := read(s.proc("meminfo")).sum("MemTotal")
	a := Allocation{Size: host, system: s, limits: map[cgroup]int64{}}
	for _, c := range s.cgroupsOf("self") {
		if limit := c.limit(); limit > 0 && limit < host {
			a.limits[c], a.Size = limit, min(a.Size, limit)
		}
	}
	return a
}

// Free returns the bytes that new processes can have.
func (a Allocation) Free() int64 {
	free := read(a.system.proc("meminfo")).sum("MemAvailable")
	for c, limit := range a.limits {
		free = min(free, limit-c.used())
	}
	return max(free, 0)
}

// Gauge measures the sandboxes. Only one goroutine may call Sizes.
type Gauge struct {
	allocation Allocation
	total      int64
	pool       cgroup
	// groups has the cgroup of each init.
	groups map[int]cgroup

	mu       sync.Mutex
	inits    []int
	used     int64
	measured time.Time
}

// NewGauge takes the memory of all sandboxes together, and the cgroup that enforces it, or "".
func NewGauge(a Allocation, total int64, pool string) *Gauge {
	return &Gauge{allocation: a, total: total, pool: cgroup(pool)}
}

// Room returns the sandboxes' bytes in total, and those that they can still get.
func (g *Gauge) Room() (total, free int64) {
	free = g.allocation.Free()
	if g.total >= g.allocation.Size {
		return g.total, max(free-codeBytes, 0)
	}
	used := min(g.usedBySandboxes(), g.allocation.Size-free) // a sum of processes repeats their shared pages
	return g.total, max(min(free, g.total-used), 0)
}

func (g *Gauge) usedBySandboxes() int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch age := time.Since(g.measured); {
	case g.pool != "" && age > poolLife:
		g.used, g.measured = g.pool.used(), time.Now()
	case age > scanLife:
		g.scan()
	}
	return g.used
}

// Sizes returns the bytes of each instance, by the pid of its init. It needs all instances.
func (g *Gauge) Sizes(inits []int) map[int]int64 {
	if g.pool == "" {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.inits = inits
		return g.scan()
	}
	sizes, groups := map[int]int64{}, map[int]cgroup{}
	for _, init := range inits {
		c, known := g.groups[init]
		if !known {
			chain := g.allocation.system.cgroupsOf(strconv.Itoa(init))
			if slices.Index(chain, g.pool) <= 0 {
				continue
			}
			c = chain[0]
		}
		if sizes[init] = c.used(); sizes[init] > 0 { // otherwise the pid may be another instance's by now
			groups[init] = c
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.groups, g.measured = groups, time.Time{} // the total must include this growth
	return sizes
}

// scan counts what the daemon has started, and the instances of an earlier one. It needs mu.
func (g *Gauge) scan() map[int]int64 {
	all, self := g.allocation.system.scanAll(), os.Getpid()
	delete(all, self)
	sizes := all.sizes(append([]int{self}, g.inits...))
	g.used, g.measured = 0, time.Now()
	for _, size := range sizes {
		g.used += size
	}
	return sizes
}

// HostKills counts the kills for memory on the whole host, at any limit.
func (g *Gauge) HostKills() int64 { return read(g.allocation.system.proc("vmstat")).sum("oom_kill") }

// HostFree is Allocation.Free.
func (g *Gauge) HostFree() int64 { return g.allocation.Free() }

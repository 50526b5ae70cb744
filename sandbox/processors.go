package sandbox

import (
	"cmp"
	"fmt"
	"io/fs"
	"math"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

// Processors spreads executions with a CPU limit over the processors that the
// daemon itself may use. The quota of the limit's control group is what holds;
// the choice only makes code see as many processors as it has (F20).
type Processors struct {
	allowed []int
	// sys is the host's /sys.
	sys fs.FS

	mu   sync.Mutex
	load map[int]float64 // CPUs promised to executions on each processor
	held map[string]share
}

type share struct {
	set  []int
	each float64
}

// NewProcessors starts from the calling process's affinity.
func NewProcessors() (*Processors, error) {
	var set unix.CPUSet
	if err := unix.SchedGetaffinity(0, &set); err != nil {
		return nil, fmt.Errorf("find CPUs: %w", err)
	}
	p := &Processors{sys: os.DirFS("/sys"), load: map[int]float64{}, held: map[string]share{}}
	for cpu := 0; len(p.allowed) < set.Count(); cpu++ {
		if set.IsSet(cpu) {
			p.allowed = append(p.allowed, cpu)
		}
	}
	return p, nil
}

// Take gives the execution the least used processors, as many as the limit
// rounded up; nil where that is all or there is no limit. One that has some
// already keeps them.
func (p *Processors) Take(id string, cpus float64) []int { return p.TakeNear(id, cpus, nil) }

// TakeNear is Take for an execution with the devices at these PCI addresses. Among equally used CPUs,
// it prefers those on the devices' NUMA nodes, and divides them among the nodes in proportion to their devices.
func (p *Processors) TakeNear(id string, cpus float64, pciDevices []string) []int {
	n := int(math.Ceil(cpus))
	if cpus <= 0 || n >= len(p.allowed) {
		return nil
	}
	nodes := nodesOfDevices(p.sys, pciDevices)
	p.mu.Lock()
	defer p.mu.Unlock()
	if s := p.held[id]; len(s.set) == n {
		return s.set
	}
	var set []int
	for left := slices.Clone(p.allowed); len(set) < n; {
		best := slices.MinFunc(left, func(a, b int) int {
			return cmp.Or(cmp.Compare(p.load[a], p.load[b]), cmp.Compare(nodes[a].cpusPerDevice(), nodes[b].cpusPerDevice()))
		})
		if node := nodes[best]; node != nil {
			node.taken++
		}
		set = append(set, best)
		left = slices.DeleteFunc(left, func(cpu int) bool { return cpu == best })
	}
	slices.Sort(set)
	p.hold(id, set, cpus)
	return set
}

// Resume notes what an execution of an earlier daemon was given.
func (p *Processors) Resume(id string, set []int, cpus float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(set) > 0 {
		p.hold(id, set, cpus)
	}
}

func (p *Processors) hold(id string, set []int, cpus float64) {
	p.drop(id)
	s := share{set, cpus / float64(len(set))}
	for _, cpu := range set {
		p.load[cpu] += s.each
	}
	p.held[id] = s
}

// Release may be called for any execution, at its end.
func (p *Processors) Release(id string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.drop(id)
}

func (p *Processors) drop(id string) {
	s := p.held[id]
	for _, cpu := range s.set {
		if p.load[cpu] -= s.each; p.load[cpu] < 1e-6 {
			delete(p.load, cpu)
		}
	}
	delete(p.held, id)
}

// threads is how many threads libraries are told to start; 0: nothing is said.
func (p Policy) threads() int {
	switch {
	case p.Limits.CPUs <= 0:
		return p.ThreadsHint
	case len(p.CPUSet) > 0:
		return len(p.CPUSet)
	}
	return int(math.Ceil(p.Limits.CPUs))
}

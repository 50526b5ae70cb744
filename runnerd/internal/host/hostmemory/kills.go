package hostmemory

import (
	"cmp"
	"context"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"skerry.internal/internal/base/pause"
	"skerry.internal/sandbox/supervisor"
)

const (
	watchEvery = 100 * time.Millisecond
	// dyingTime is how long a victim may keep its memory, and exitTime how soon its command's end suggests it.
	dyingTime, exitTime = time.Second, 5 * time.Second
	// leastVictim excludes the small processes that end all the time.
	leastVictim = 8 << 20
	keepKills   = 4096
)

// kill is one increment of the kernel's counter, between two times.
type kill struct {
	After  time.Time `json:"after"`
	Before time.Time `json:"before"`
	// Lineage is the victim with its ancestors, or nil if no sample shows it.
	Lineage []int `json:"lineage,omitempty"`
	// Spared is the size of the process that the kernel would have killed next.
	Spared int64 `json:"spared"`
	// Missed is set if no daemon ran, so that no sample shows the victim. All work of that time keeps a suspicion.
	Missed bool `json:"missed,omitempty"`
}

// Kills finds the victims among sandboxes that share the daemon's cgroup. A nil Kills finds none.
type Kills struct {
	allocation Allocation
	own        cgroup
	counter    string
	// file has savedKills.
	file string

	mu sync.Mutex
	// The counter was count at the time quiet, which is not before the sample.
	count  int64
	quiet  time.Time
	sample processes
	kills  []kill
}

// NewKills returns nil if the kernel has no counter. It continues from file, and keeps its kills there.
func NewKills(a Allocation, file string) *Kills {
	chain := a.system.cgroupsOf("self")
	for _, c := range chain { // a leaf may lack the controller
		for _, name := range []string{"memory.oom_control", "memory.events"} {
			if c.has(name) {
				k := &Kills{allocation: a, own: chain[0], counter: filepath.Join(string(c), name), file: file, quiet: time.Now()}
				k.count = k.readCount()
				k.resume()
				k.save()
				return k
			}
		}
	}
	return nil
}

func (k *Kills) readCount() int64 { return read(k.counter).sum("oom_kill") }

// Watch samples the processes until ctx ends, for about a tenth of the time at most.
func (k *Kills) Watch(ctx context.Context) {
	for delay := watchEvery; k != nil && pause.For(ctx, delay); {
		began := time.Now()
		var sample processes
		if k.allocation.Free() < k.allocation.Size/2 {
			sample = k.scan()
		}
		delay = min(max(10*time.Since(began), watchEvery), 2*time.Second)
		k.mu.Lock()
		known := len(k.kills) > 0 && !k.kills[len(k.kills)-1].Before.Before(began)
		if !k.update() && !known { // otherwise the sample may have a victim
			k.sample = sample
		}
		k.mu.Unlock()
	}
}

func (k *Kills) scan() processes {
	s := k.allocation.system
	all := s.scan(strings.Fields(string(read(string(k.own), "cgroup.procs"))))
	for pid, p := range all {
		if p.size >= leastVictim {
			p.score = read(s.proc(strconv.Itoa(pid), "oom_score_adj")).number()
			all[pid] = p
		}
	}
	return all
}

// update records new kills, and reports whether there were any. It needs mu.
func (k *Kills) update() bool {
	began := time.Now()
	if k.readCount() <= k.count {
		k.quiet = began
		return false
	}
	for {
		now := k.scan()
		at, more := time.Now(), int(k.readCount()-k.count)
		victims, spared := k.victims(now)
		if len(victims) < more && k.sample != nil && time.Since(began) < dyingTime {
			time.Sleep(watchEvery / 2)
			continue
		}
		for i := range more {
			found := kill{After: k.quiet, Before: time.Now(), Spared: spared}
			if i < len(victims) {
				found.Lineage = k.sample.lineage(victims[i])
				delete(now, victims[i])
			}
			k.kills = append(k.kills, found)
			k.count++
		}
		k.quiet, k.sample, k.kills = at, now, k.kills[max(len(k.kills)-keepKills, 0):]
		k.save()
		return true
	}
}

// victims returns the sample's processes that have lost their memory, in the kernel's order. It omits those
// that rank far below a survivor, because they have ended by themselves.
func (k *Kills) victims(now processes) (pids []int, spared int64) {
	rank := func(p process) int64 { return p.size + p.score*(k.allocation.Size/1000) }
	var next process
	for pid, p := range k.sample {
		switch {
		case p.size < leastVictim:
		case now[pid].size < p.size/2:
			pids = append(pids, pid)
		case rank(p) > rank(next):
			next = p
		}
	}
	pids = slices.DeleteFunc(pids, func(pid int) bool { return rank(k.sample[pid]) < rank(next)-next.size/2 })
	slices.SortFunc(pids, func(a, b int) int { return cmp.Compare(rank(k.sample[b]), rank(k.sample[a])) })
	return pids, next.size
}

// Hit reports whether a process below an init was killed since a time.
func (k *Kills) Hit(init int, since time.Time) bool {
	return k.Explain(supervisor.Exit{InitPID: init, Started: since, Ended: time.Now()}).HostMemory
}

// Explain marks the end of a command or an instance that has lost a process.
func (k *Kills) Explain(exit supervisor.Exit) supervisor.Exit {
	if k == nil || exit.Started.IsZero() || exit.HostMemory || exit.Kind == supervisor.KindOOMKilled {
		return exit
	}
	killed := exit.Kind == supervisor.KindSignaled && exit.Signal == "SIGKILL" || exit.Kind == supervisor.KindExited && exit.Code != nil && *exit.Code == 137
	k.mu.Lock()
	defer k.mu.Unlock()
	k.update()
	for i := range k.kills {
		victimWasUnknown := k.kills[i].Lineage == nil
		if !k.kills[i].claim(exit, killed) {
			continue
		}
		if victimWasUnknown {
			k.save()
		}
		return marked(exit, killed)
	}
	return exit
}

// UnknownVictim describes a kill that may have hit a command or an instance, or returns "". Call Explain or Hit first.
func (k *Kills) UnknownVictim(exit supervisor.Exit) string {
	if k == nil || exit.Started.IsZero() || exit.HostMemory {
		return ""
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if !slices.ContainsFunc(k.kills, func(k kill) bool { return k.mayHaveHit(exit) }) {
		return ""
	}
	return "the runner ran out of memory, and the kernel killed a process whose task is unknown"
}

// claim reports whether the kill hit a command. killed says that it ended with SIGKILL.
func (k *kill) claim(exit supervisor.Exit, killed bool) bool {
	soon := exit.Ended.Sub(k.Before) < exitTime
	switch {
	case !k.during(exit):
		return false
	case k.Missed:
		return k.claimMissed(exit)
	case k.Lineage != nil:
		return slices.Contains(k.Lineage, exit.InitPID) || killed && soon
	case soon && killed, soon && exit.Usage.MaxRSSBytes > k.Spared+k.Spared/4+4*leastVictim: // it grew between two samples
		k.Lineage = []int{exit.InitPID}
		return true
	}
	return false
}

func (k *kill) during(exit supervisor.Exit) bool {
	return !k.Before.Before(exit.Started) && !k.After.After(exit.Ended)
}

// mayHaveHit holds for all work during a kill whose victim is unknown.
// Work that still runs has no Kind, and waits for the victim's command to end.
func (k *kill) mayHaveHit(exit supervisor.Exit) bool {
	unknown := k.Lineage == nil || k.Missed
	awaitsVictim := exit.Kind == "" && exit.Ended.Sub(k.Before) < exitTime
	return unknown && k.during(exit) && !awaitsVictim
}

func marked(exit supervisor.Exit, killed bool) supervisor.Exit {
	if killed {
		exit.Kind, exit.Limit, exit.Detail = supervisor.KindOOMKilled, "memory", ""
	}
	exit.HostMemory = true
	exit.Detail = strings.TrimPrefix(exit.Detail+"; "+supervisor.HostMemoryDetail, "; ")
	return exit
}

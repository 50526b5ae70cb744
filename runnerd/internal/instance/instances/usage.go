package instances

import (
	"context"
	"sync"
	"time"

	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/meter"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/sandbox/supervisor"
)

const (
	// sampleEvery limits how often /proc is read for running instances.
	sampleEvery = 10 * time.Second
	// scanPause, for each instance, makes the periodic scans of /proc rarer on a crowded runner.
	scanPause = 60 * time.Millisecond
	// statusWait limits the time for asking the supervisors of new instances.
	statusWait = 3 * time.Second
)

// usage measures whole instances, because their background processes belong to no command.
type usage struct {
	mu         sync.Mutex
	accounts   meter.Accounts
	nextSample time.Time
}

// measured is what has been counted of a run. The usage's lock guards it.
type measured struct {
	cpu time.Duration
	// inherited says that an earlier daemon has counted an unknown part, and final that the run has ended.
	inherited, final bool
}

// ReportUsage adds what the instances have used since a cursor to a report.
func (m *Manager) ReportUsage(ctx context.Context, from *skerryv1.UsageCursor, report *skerryv1.ReportUsageResponse) {
	u := &m.usage
	u.mu.Lock()
	defer u.mu.Unlock()
	if time.Now().After(u.nextSample) {
		live := m.where((*instancestate.Record).Live)
		u.nextSample = time.Now().Add(max(sampleEvery, time.Duration(len(live))*scanPause))
		u.sample(ctx, live)
	}
	u.accounts.Report(from, report, time.Now())
}

// sample needs the usage's lock, and so precedes or follows the final count of each run.
func (u *usage) sample(ctx context.Context, all []*Instance) {
	ctx, cancel := context.WithTimeout(ctx, statusWait)
	defer cancel()
	inits := map[*Run]int{}
	for _, x := range all {
		_, r := x.current()
		if init := x.Init(ctx); init != 0 && !r.counted.final {
			inits[r] = init
		}
	}
	processes, memory := sync.OnceValue(meter.ScanProcesses), map[string]uint64{}
	for r, init := range inits {
		cpu, size := processes().Below(init)
		u.accounts.AddCPU(r.Instance.agent, r.counted.advance(cpu))
		memory[r.Instance.agent] += size
	}
	u.accounts.SetMemory(memory)
}

// Init returns the host's pid of a running or paused instance's init, or else 0.
func (x *Instance) Init(ctx context.Context) int {
	r, run := x.current()
	if !r.Live() || r.Is(skerryv1.InstanceStarting) {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, statusWait)
	defer cancel()
	return run.sandbox.Init(ctx)
}

// countEnd counts the rest of a run.
func (u *usage) countEnd(agent string, r *Run, exit supervisor.Exit) {
	u.mu.Lock()
	defer u.mu.Unlock()
	r.counted.final = true
	u.accounts.AddCPU(agent, r.counted.advance(time.Duration(exit.Usage.UserMicros+exit.Usage.SystemMicros)*time.Microsecond))
}

// advance returns the part of a run's CPU time that has not been counted.
func (c *measured) advance(total time.Duration) time.Duration {
	if c.inherited {
		c.inherited, c.cpu = false, total
	}
	more := max(total-c.cpu, 0)
	c.cpu += more
	return more
}

// Usage measures the processes of instances for a moment. It leaves out those that have none.
func Usage(ctx context.Context, all ...*Instance) map[*Instance]*skerryv1.InstanceUsage {
	ctx, cancel := context.WithTimeout(ctx, statusWait)
	defer cancel()
	inits := map[*Instance]int{}
	for _, x := range all {
		if init := x.Init(ctx); init != 0 && x.Record().CheckActive() == nil {
			inits[x] = init
		}
	}
	if len(inits) == 0 {
		return nil
	}
	began, first := time.Now(), meter.ScanProcesses()
	pause.For(ctx, 200*time.Millisecond)
	last := meter.ScanProcesses()
	m := all[0].m
	took, free := time.Since(began), m.cfg.Disk.Free().Bytes
	used := map[*Instance]*skerryv1.InstanceUsage{}
	for x, init := range inits {
		before, _ := first.Below(init)
		after, memory := last.Below(init)
		r := x.Record()
		own := r.Launch.Instance.Sandbox.Limits
		disk := min(m.layers.Limit(r).Bytes, int64(r.Status.DiskBytes)+free)
		used[x] = &skerryv1.InstanceUsage{Cpus: max(after-before, 0).Seconds() / took.Seconds(), MemoryBytes: memory,
			CpuLimit: own.CPUs, MemoryLimitBytes: uint64(own.Memory), DiskLimitBytes: uint64(disk)}
	}
	return used
}

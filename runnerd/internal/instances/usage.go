package instances

import (
	"context"
	"sync"
	"time"

	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/meter"
	"skerry.internal/sandbox/supervisor"
)

const (
	// sampleEvery limits how often /proc is read for running instances.
	sampleEvery = 10 * time.Second
	// statusWait limits the time for asking the supervisors of new instances.
	statusWait = 3 * time.Second
)

// usage measures whole instances, because their background processes belong to no command.
type usage struct {
	mu       sync.Mutex
	accounts meter.Accounts
	sampled  time.Time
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
	if time.Since(u.sampled) >= sampleEvery {
		u.sampled = time.Now()
		m.sample(ctx)
	}
	u.accounts.Report(from, report, time.Now())
}

// sample needs the usage's lock, and so precedes or follows the final count of each run.
func (m *Manager) sample(ctx context.Context) {
	processes, memory := sync.OnceValue(meter.ScanProcesses), map[string]uint64{}
	for r, init := range m.inits(ctx) {
		if !r.counted.final {
			cpu, bytes := processes().Below(init)
			m.usage.accounts.AddCPU(r.instance.agent, r.counted.advance(cpu))
			memory[r.instance.agent] += bytes
		}
	}
	m.usage.accounts.SetMemory(memory)
}

// inits returns the host's pid of each running or paused instance's init.
func (m *Manager) inits(ctx context.Context) map[*run]int {
	ctx, cancel := context.WithTimeout(ctx, statusWait)
	defer cancel()
	pids, unknown := map[*run]int{}, map[*run]supervisor.Instance{}
	m.where(func(x *Instance) bool {
		switch r := x.run; {
		case r == nil || r.process.Handle() == nil || x.status.State == skerryv1.InstanceStarting:
		case r.init == 0:
			unknown[r] = r.handle()
		default:
			pids[r] = r.init
		}
		return false
	})
	for r, h := range unknown {
		status, _ := h.Status(ctx) // a later call asks again
		if status.LeaderPID != 0 {
			pids[r] = status.LeaderPID
			r.instance.update(func() { r.init = status.LeaderPID })
		}
	}
	return pids
}

// countEnd counts the rest of a run.
func (u *usage) countEnd(agent string, r *run, exit supervisor.Exit) {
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

// Usage measures the instance's processes for a moment. It returns nil if there are none.
func (x *Instance) Usage(ctx context.Context) *skerryv1.InstanceUsage {
	h, _, err := x.active()
	if err != nil {
		return nil
	}
	status, err := h.Status(ctx)
	if err != nil {
		return nil
	}
	began := time.Now()
	before, _ := meter.ScanProcesses().Below(status.LeaderPID)
	pause.For(ctx, 200*time.Millisecond)
	after, memory := meter.ScanProcesses().Below(status.LeaderPID)
	u := &skerryv1.InstanceUsage{Cpus: max(after-before, 0).Seconds() / time.Since(began).Seconds(), MemoryBytes: memory}
	free := freeSpace(x.m.cfg.Dir).Bytes
	x.update(func() {
		own := x.Launch.Instance.Sandbox.Limits
		u.CpuLimit, u.MemoryLimitBytes, u.DiskLimitBytes = own.CPUs, uint64(own.Memory), uint64(min(diskUse{x}.limit().Bytes, x.disk.Bytes+free))
	})
	return u
}

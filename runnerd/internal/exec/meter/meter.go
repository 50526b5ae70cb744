// Package meter turns executions into usage by day and agent.
package meter

import (
	"cmp"
	"maps"
	"slices"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	day = 24 * time.Hour
	// longest limits a span, in case the clock jumped. Older usage is not kept anyway.
	longest = 400 * day
)

// Reading is the state of an execution at one time.
type Reading struct {
	Started, At time.Time
	// CPU is the time used since the start.
	CPU time.Duration
	// Memory is in bytes.
	Memory uint64
}

// Final returns the last reading of an execution that has ended.
func Final(e *skerryv1.Execution) Reading {
	u := e.GetUsage()
	r := Reading{At: e.GetTimes().GetEnded().AsTime(), CPU: time.Duration(u.GetUserCpuUs()+u.GetSystemCpuUs()) * time.Microsecond,
		Memory: cmp.Or(u.GetPeakMemoryBytes(), u.GetMaxRssBytes())}
	if r.Started = r.At; e.GetTimes().GetStarted() != nil {
		r.Started = e.GetTimes().GetStarted().AsTime()
	}
	return r
}

// Sheet sums usage by day and agent.
type Sheet map[[2]string]*skerryv1.UsageAmounts

func (s Sheet) at(t time.Time, agent string) *skerryv1.UsageAmounts {
	key := [2]string{t.UTC().Format(time.DateOnly), agent}
	if s[key] == nil {
		s[key] = &skerryv1.UsageAmounts{}
	}
	return s[key]
}

// Add counts what an execution used between a mark, which may be nil, and a reading.
// It returns the next mark. Reserved CPUs and memory count instead of measured ones.
func (s Sheet) Add(e *skerryv1.Execution, mark *skerryv1.UsageMark, r Reading) *skerryv1.UsageMark {
	from := r.Started
	if mark != nil {
		from = time.UnixMicro(mark.GetThroughUnixUs())
	}
	counted := time.Duration(mark.GetCpuUs()) * time.Microsecond
	span, cpu := min(max(r.At.Sub(from), 0), longest), max(r.CPU-counted, 0)
	cpuHours := cpu.Hours()
	if reserved := e.GetCommand().GetCpus(); reserved > 0 {
		cpuHours = reserved * span.Hours()
	}
	gib := float64(cmp.Or(e.GetCommand().GetMemoryBytes(), r.Memory)) / (1 << 30)
	if span == 0 {
		s.at(r.At, e.GetAgent()).CpuHours += cpuHours
	}
	for t := r.At.Add(-span); t.Before(r.At); {
		part := min(t.Truncate(day).Add(day).Sub(t), r.At.Sub(t))
		used := s.at(t, e.GetAgent())
		used.CpuHours += cpuHours * float64(part) / float64(span)
		used.MemoryGibHours += gib * part.Hours()
		used.DeviceHours += float64(leased(e)) * part.Hours()
		t = t.Add(part)
	}
	return &skerryv1.UsageMark{ThroughUnixUs: max(from.UnixMicro(), r.At.UnixMicro()), CpuUs: uint64((counted + cpu).Microseconds())}
}

// AddEnded counts the rest of an execution that has ended.
func (s Sheet) AddEnded(e *skerryv1.Execution, mark *skerryv1.UsageMark) {
	last := Final(e)
	if e.GetRankOf() == nil { // a gang counts once
		s.at(last.At, e.GetAgent()).Executions++
	}
	if e.GetCommand().GetInstance() != "" && leased(e) == 0 {
		return // its instance is measured as a whole
	}
	if e.GetTimes().GetStarted() != nil { // otherwise it never ran, or nobody knows until when
		s.Add(e, mark, last)
	}
}

// Rows returns the sums in order.
func (s Sheet) Rows() (rows []*skerryv1.UsageRow) {
	for _, key := range slices.SortedFunc(maps.Keys(s), func(a, b [2]string) int { return slices.Compare(a[:], b[:]) }) {
		rows = append(rows, &skerryv1.UsageRow{Day: key[0], Agent: key[1], Used: s[key]})
	}
	return rows
}

// leased counts an execution's own chips. An entry without a kind only reports on a chip of its instance.
func leased(e *skerryv1.Execution) (n int) {
	for _, d := range e.GetDevices() {
		if d.GetKind() != "" || d.GetFault() == "" && !d.GetOutsideProcess() {
			n++
		}
	}
	return n
}

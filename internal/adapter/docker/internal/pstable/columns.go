package pstable

import (
	"cmp"
	"fmt"
	"strings"
	"time"
	"unicode"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

type column struct {
	title string
	value func(process) any
}

// columns has the names and titles of ps(1).
func columns() map[string]column {
	all := map[string]column{
		"pid":     {"PID", func(p process) any { return p.Pid }},
		"ppid":    {"PPID", func(p process) any { return p.ParentPid }},
		"uid":     {"UID", func(p process) any { return p.Uid }},
		"user":    {"USER", process.user},
		"c":       {"C", func(p process) any { return min(int(p.cpuPercent()), 99) }},
		"pcpu":    {"%CPU", func(p process) any { return fmt.Sprintf("%.1f", p.cpuPercent()) }},
		"pmem":    {"%MEM", func(p process) any { return fmt.Sprintf("%.1f", p.memoryPercent()) }},
		"vsz":     {"VSZ", func(p process) any { return p.VirtualBytes >> 10 }},
		"rss":     {"RSS", func(p process) any { return p.ResidentBytes >> 10 }},
		"nlwp":    {"NLWP", func(p process) any { return p.Threads }},
		"tty":     {"TT", func(p process) any { return cmp.Or(p.Terminal, "?") }},
		"stat":    {"STAT", func(p process) any { return p.State }},
		"state":   {"S", func(p process) any { return p.State }},
		"stime":   {"STIME", process.start},
		"time":    {"TIME", func(p process) any { return clock(p.CpuMs / 1000) }},
		"bsdtime": {"TIME", func(p process) any { return fmt.Sprintf("%d:%02d", p.CpuMs/60_000, p.CpuMs/1000%60) }},
		"etime":   {"ELAPSED", func(p process) any { return strings.TrimPrefix(clock(uint64(p.age().Seconds())), "00:") }},
		"etimes":  {"ELAPSED", func(p process) any { return int64(p.age().Seconds()) }},
		"comm":    {"COMMAND", func(p process) any { return printable(p.Name) }},
		"args":    {"COMMAND", process.command},
		"cmd":     {"CMD", process.command},
	}
	for alias, name := range map[string]string{"%cpu": "pcpu", "%mem": "pmem", "command": "args", "s": "state"} {
		all[alias] = all[name]
	}
	return all
}

// process is one row. memory is that of its container.
type process struct {
	*skerryv1.InstanceProcess
	now    time.Time
	memory uint64
}

// age is positive, even if the runner's clock is ahead.
func (p process) age() time.Duration { return max(p.now.Sub(p.Started.AsTime()), time.Millisecond) }

func (p process) cpuPercent() float64 {
	return 100 * float64(p.CpuMs) / float64(p.age().Milliseconds())
}

func (p process) memoryPercent() float64 {
	return 100 * float64(p.ResidentBytes) / float64(max(p.memory, 1))
}

func (p process) user() any {
	if p.Uid == 0 {
		return "root"
	}
	return p.Uid
}

func (p process) start() any {
	started := p.Started.AsTime().In(p.now.Location())
	if started.Format(time.DateOnly) == p.now.Format(time.DateOnly) {
		return started.Format("15:04")
	}
	return started.Format("Jan02")
}

func (p process) command() any {
	text := printable(cmp.Or(p.Command, "["+p.Name+"]"))
	if p.State == "Z" {
		text += " <defunct>"
	}
	return text
}

// printable keeps a process from writing to the client's terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}, strings.Join(strings.Fields(text), " "))
}

// clock returns [DD-]HH:MM:SS.
func clock(seconds uint64) string {
	text := fmt.Sprintf("%d-%02d:%02d:%02d", seconds/86400, seconds/3600%24, seconds/60%60, seconds%60)
	return strings.TrimPrefix(text, "0-")
}

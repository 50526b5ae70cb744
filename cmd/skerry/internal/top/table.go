package top

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/api/outcome"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// part is one table of the overview. Its cells are harmless for a terminal.
type part struct {
	name    string
	columns []column
	rows    []row
	missing string
}

type column struct {
	title string
	// spare columns are left out of narrow terminals, the highest first.
	spare int
}

type row struct {
	// key is the same in the next round.
	key string
	// execution can be opened; "" where there is none.
	execution string
	cells     []cell
	tone      tone
}

// cell is sorted by n, then by its text.
type cell struct {
	text string
	n    float64
}

// tone says how much a row asks for attention.
type tone int

const (
	calm tone = iota
	notable
	alarming
)

func words(text string) cell { return cell{text: display.OneLine(display.OrDash(text))} }

func number(n uint32) cell { return cell{text: fmt.Sprint(n), n: float64(n)} }

func figure(text string, n float64) cell { return cell{text: text, n: n} }

// parts makes the tables of an overview as of now.
func (o *overview) parts(now time.Time) []part {
	all := []part{runnerPart(o.runners), executionPart(o.executions, now), chipPart(o.chips, now), transferPart(o.transfers)}
	for i := range all {
		all[i].missing = display.OneLine(o.missing[all[i].name])
	}
	return all
}

func runnerPart(runners []*skerryv1.Runner) part {
	p := part{name: partRunners, columns: []column{{"NAME", 0}, {"STATE", 0}, {"RUNNING", 0}, {"SLOTS", 1}, {"QUEUED", 1}, {"INSTANCES", 2}, {"FREE CHIPS", 2}, {"FREE MEMORY", 2}, {"FREE DISK", 2}, {"TIER", 4}, {"VERSION", 5}, {"NOTE", 3}}}
	for _, r := range runners {
		state, look := r.State, calm
		switch {
		case r.State != skerryv1.RunnerUp:
			look = alarming
		case r.Schedule != "":
			state, look = r.Schedule, notable
		}
		idle, chips := uint32(0), uint32(0)
		for _, d := range r.Devices {
			idle, chips = idle+d.Free, chips+d.Count
		}
		devices := cell{text: "-", n: -1}
		if chips > 0 {
			devices = figure(fmt.Sprintf("%d/%d", idle, chips), float64(idle))
		}
		instances := cell{text: "-", n: -1}
		if in := r.Instances; in != nil && in.Problem == "" {
			instances = figure(fmt.Sprintf("%d/%d", in.Live, in.Max), float64(in.Live))
		}
		p.rows = append(p.rows, row{key: r.Name, tone: look, cells: []cell{words(r.Name), words(state), number(r.Running), number(r.Slots), number(r.Queued),
			instances, devices, free(r.Room.GetMemoryFree(), r.Room.GetMemory()), free(r.Room.GetDiskFree(), r.Room.GetDisk()), words(r.Tier), words(r.Version), words(display.RunnerWarning(r))}})
	}
	return p
}

// free is what is left of something, in bytes.
func free(left, all uint64) cell {
	if all == 0 {
		return cell{text: "-", n: -1}
	}
	return figure(fmt.Sprintf("%s (%d %%)", display.Size(left), left*100/all), float64(left))
}

func executionPart(executions []*skerryv1.Execution, now time.Time) part {
	p := part{name: partExecutions, columns: []column{{"ID", 3}, {"STATE", 1}, {"AGE", 0}, {"AGENT", 2}, {"RUNNER", 1}, {"CHIPS", 4}, {"COMMAND", 0}}}
	for _, e := range executions {
		look, since := calm, e.GetTimes().GetStarted()
		if e.State == skerryv1.StateQueued {
			look, since = notable, e.GetTimes().GetAccepted()
		}
		if e.Problem != "" {
			look = alarming
		}
		age := cell{text: "-"}
		if since != nil {
			age = elapsed(now.Sub(since.AsTime()))
		}
		command := display.CommandStart(e.Command, 500)
		if gang := outcome.Gang(e); gang != "" {
			command = "[" + gang + "] " + command
		}
		if e.WaitingFor != "" {
			command += " (waits for " + e.WaitingFor + ")"
		}
		p.rows = append(p.rows, row{key: e.Id, execution: cmp.Or(e.GetRankOf().GetGang(), e.Id), tone: look, cells: []cell{words(e.Id), words(e.State), age, words(e.Agent), words(e.Runner),
			number(uint32(len(e.Devices))), words(command)}})
	}
	return p
}

func chipPart(runners []*skerryv1.ListDevicesResponse, now time.Time) part {
	p := part{name: partChips, columns: []column{{"RUNNER", 1}, {"CHIP", 0}, {"STATE", 0}, {"HEALTH", 2}, {"BUSY", 3}, {"MEMORY", 4}, {"HELD BY", 0}, {"FOR", 2}, {"HOLDER", 5}, {"FAULT", 6}}}
	for _, r := range runners {
		for _, d := range r.Devices {
			look, held := calm, cell{text: "-"}
			switch {
			case d.Fault != "" || d.Health == "alarm" || d.Health == "critical":
				look = alarming
			case d.Drained || d.Health == "warning":
				look = notable
			}
			if since := d.GetLease().GetSince(); since != nil {
				held = elapsed(now.Sub(since.AsTime()))
			}
			memory := cell{text: display.Gibibytes(d.MemoryBytes), n: float64(d.MemoryBytes)}
			if d.MemoryUsedBytes != nil {
				memory = figure(display.Gibibytes(*d.MemoryUsedBytes)+" of "+memory.text, float64(*d.MemoryUsedBytes))
			}
			p.rows = append(p.rows, row{key: r.Runner + " " + d.Id, execution: executionOf(d.Lease), tone: look, cells: []cell{words(r.Runner), words(d.Id), words(d.State),
				words(d.Health), figure(display.Measured(d.Utilization, "%.0f %%"), deref(d.Utilization)), memory, words(d.GetLease().GetAgent()), held, words(outcome.Holder(d.Lease)), words(d.Fault)}})
		}
	}
	return p
}

// executionOf returns "" for the lease of an instance.
func executionOf(l *skerryv1.DeviceLease) string {
	if strings.HasPrefix(l.GetExecutionId(), string(ids.Instance)+"_") {
		return ""
	}
	return l.GetExecutionId()
}

func deref(v *float64) float64 {
	if v == nil {
		return -1
	}
	return *v
}

func transferPart(transfers []*skerryv1.Transfer) part {
	p := part{name: partTransfers, columns: []column{{"ID", 3}, {"STATE", 1}, {"FROM", 0}, {"TO", 0}, {"DONE", 0}, {"BYTES", 1}, {"FILES", 2}, {"FAILED", 2}, {"WAITS FOR", 4}}}
	for _, t := range transfers {
		look, c := calm, t.GetCounts()
		if c.GetFailed() > 0 || t.Problem != nil {
			look = notable
		}
		done := cell{text: "-", n: -1}
		if t.Bytes > 0 {
			percent := float64(t.BytesCompleted) / float64(t.Bytes) * 100
			done = figure(fmt.Sprintf("%.0f %%", percent), percent)
		}
		files := c.GetPending() + c.GetCopying() + c.GetCompleted() + c.GetFailed() + c.GetCancelled() + c.GetUnknown()
		p.rows = append(p.rows, row{key: t.Id, tone: look, cells: []cell{words(t.Id), words(t.State), words(t.GetSource().GetRunner()), words(t.GetTarget().GetRunner()), done,
			figure(display.Size(t.Bytes), float64(t.Bytes)), figure(fmt.Sprintf("%d/%d", c.GetCompleted(), files), float64(files)), figure(fmt.Sprint(c.GetFailed()), float64(c.GetFailed())),
			words(t.GetProblem().GetMessage())}})
	}
	return p
}

// sorted gives the rows that have a text in one of their cells, in either case,
// by a column; below 0: in the order of the answer.
func (p *part) sorted(filter string, by int, reverse bool) []row {
	filter = strings.ToLower(filter)
	rows := slices.DeleteFunc(slices.Clone(p.rows), func(r row) bool {
		return !slices.ContainsFunc(r.cells, func(c cell) bool { return strings.Contains(strings.ToLower(c.text), filter) })
	})
	if by >= 0 {
		slices.SortStableFunc(rows, func(a, b row) int {
			return cmp.Or(cmp.Compare(a.cells[by].n, b.cells[by].n), strings.Compare(a.cells[by].text, b.cells[by].text))
		})
	}
	if reverse {
		slices.Reverse(rows)
	}
	return rows
}

func elapsed(d time.Duration) cell { return figure(display.Elapsed(d), float64(max(d, 0)/time.Second)) }

package meter

import (
	"fmt"
	"maps"
	"strings"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// accountPrefix starts the cursor's keys that are not the ids of executions.
const accountPrefix = "instances/"

// Accounts sums what each agent's instances use, so that a cursor needs one mark per agent
// and not per instance. The zero value is empty. It is not safe for concurrent use.
type Accounts struct{ byAgent map[string]*account }

type account struct {
	opened time.Time
	cpu    time.Duration
	memory uint64
}

func (a *Accounts) of(agent string) *account {
	if a.byAgent == nil {
		a.byAgent = map[string]*account{}
	}
	if a.byAgent[agent] == nil {
		a.byAgent[agent] = &account{opened: time.Now()}
	}
	return a.byAgent[agent]
}

// AddCPU counts CPU time.
func (a *Accounts) AddCPU(agent string, cpu time.Duration) {
	if cpu > 0 {
		a.of(agent).cpu += cpu
	}
}

// SetMemory replaces the resident bytes of all agents.
func (a *Accounts) SetMemory(byAgent map[string]uint64) {
	for _, account := range a.byAgent {
		account.memory = 0
	}
	for agent, bytes := range byAgent {
		if bytes > 0 {
			a.of(agent).memory = bytes
		}
	}
}

// Report adds what was used since a cursor to a report. A report that is lost or repeated
// changes nothing. An account closes when it is idle and the cursor has all of it.
func (a *Accounts) Report(from *skerryv1.UsageCursor, report *skerryv1.ReportUsageResponse, now time.Time) {
	marks, sheet := report.GetCursor().GetRunning(), Sheet{}
	maps.DeleteFunc(marks, func(key string, _ *skerryv1.UsageMark) bool { return strings.HasPrefix(key, accountPrefix) })
	for agent, account := range a.byAgent {
		key := fmt.Sprint(accountPrefix, agent, "/", account.opened.UnixNano())
		mark := from.GetRunning()[key]
		if account.memory == 0 && mark.GetCpuUs() >= uint64(account.cpu.Microseconds()) {
			delete(a.byAgent, agent)
			continue
		}
		marks[key] = sheet.Add(&skerryv1.Execution{Agent: agent}, mark, Reading{Started: account.opened, At: now, CPU: account.cpu, Memory: account.memory})
	}
	report.Rows = append(report.Rows, sheet.Rows()...)
}

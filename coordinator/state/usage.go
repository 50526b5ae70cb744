package state

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

const (
	// UsageVersion is the command version that has usage and quotas.
	UsageVersion = 6
	// UsageDays is how long usage is kept.
	UsageDays = 400
	// MaxUsageRows is the number of rows of one day from which further agents share rows.
	MaxUsageRows = 2000
	// OtherAgents is the agent of a shared row. It is not a valid name.
	OtherAgents = "(other)"
	// UnknownProject is the project of an agent that was deleted before its usage arrived.
	UnknownProject = "(unknown)"

	// QuotaScope is the scope of the records that hold quotas.
	QuotaScope = "cluster"
	// QuotaKind is their kind.
	QuotaKind = "quota"
)

// AgentQuota returns the name of the record with an agent's quota.
func AgentQuota(agent string) string { return "agent/" + agent }

// Usage lists the rows of a range of days, by day, project and agent.
func (r Reader) Usage(firstDay, lastDay string) []*raftlogv1.DailyUsage {
	return while(rows[*raftlogv1.DailyUsage](r.txn.LowerBound(tableUsage, indexID, firstDay, "", "")), math.MaxInt, func(u *raftlogv1.DailyUsage) bool {
		return u.GetDay() <= lastDay
	})
}

// StoredUsage returns the row with the day, project and agent of key, or nil.
func (r Reader) StoredUsage(key *raftlogv1.DailyUsage) *raftlogv1.DailyUsage {
	return first[raftlogv1.DailyUsage](r.txn, tableUsage, indexID, key.GetDay(), key.GetProject(), key.GetAgent())
}

// Ancestors lists an agent's parent, that one's parent, and so on.
func (r Reader) Ancestors(agent string) (names []string) {
	for parent := r.Agent(agent).GetParent(); parent != ""; parent = r.Agent(parent).GetParent() {
		names = append(names, parent)
	}
	return names
}

// UsageKey returns an empty row for an agent's own usage.
func (r Reader) UsageKey(day, agent string) *raftlogv1.DailyUsage {
	return &raftlogv1.DailyUsage{Day: day, Project: cmp.Or(r.Agent(agent).GetProject(), UnknownProject), Agent: agent, Ancestors: r.Ancestors(agent)}
}

// SharedUsageKey returns an empty row to use instead of own on a full day. It is that of
// the nearest agent with a quota, so that every quota still counts the usage.
func (r Reader) SharedUsageKey(own *raftlogv1.DailyUsage) *raftlogv1.DailyUsage {
	line := append([]string{own.GetAgent()}, own.GetAncestors()...)
	for i, name := range line {
		if quota := first[raftlogv1.Record](r.txn, tableRecords, indexID, QuotaScope, QuotaKind, AgentQuota(name)); quota != nil {
			return &raftlogv1.DailyUsage{Day: own.GetDay(), Project: own.GetProject(), Agent: name, Ancestors: line[i+1:]}
		}
	}
	return &raftlogv1.DailyUsage{Day: own.GetDay(), Project: own.GetProject(), Agent: OtherAgents}
}

// recordUsage stores a runner's rows together with its cursor, so that they count once.
func (p processor) recordUsage(cmd *raftlogv1.Command, op *raftlogv1.RecordUsage) *raftlogv1.Answer {
	if op.GetRunner() != "" {
		runner := proto.CloneOf(p.Runner(op.GetRunner()))
		switch {
		case runner == nil:
			return refuse(problem.NotFound, "runner", "no runner %q", op.GetRunner())
		case !bytes.Equal(runner.GetUsageCursor(), op.GetFromCursor()):
			return refuse(problem.VersionConflict, "", "this usage of runner %q was already recorded", op.GetRunner())
		}
		runner.UsageCursor = op.GetCursor()
		quiet := p
		quiet.changes = nil // no task that watches runners needs to know
		quiet.put(tableRunners, runner)
	}
	now := cmd.GetTime().AsTime()
	for _, row := range op.GetRows() {
		key := &raftlogv1.DailyUsage{Day: row.GetDay(), Project: row.GetProject(), Agent: row.GetAgent(), Ancestors: row.GetAncestors()}
		if key.Day == "" || key.Agent == "" {
			continue
		}
		if key.Project == "" { // a runner's clock may be ahead
			key = p.usageKeyWithinLimit(min(key.Day, now.Format(time.DateOnly)), key.Agent)
		}
		p.addUsage(key, row)
	}
	for _, old := range p.Usage("", now.AddDate(0, 0, -UsageDays).Format(time.DateOnly)) {
		p.remove(tableUsage, old)
	}
	return counted(len(op.GetRows()))
}

func (p processor) usageKeyWithinLimit(day, agent string) *raftlogv1.DailyUsage {
	key := p.UsageKey(day, agent)
	if p.StoredUsage(key) == nil && len(p.Usage(day, day)) >= MaxUsageRows {
		return p.SharedUsageKey(key)
	}
	return key
}

func (p processor) addUsage(key, used *raftlogv1.DailyUsage) {
	sum := proto.CloneOf(cmp.Or(p.StoredUsage(key), key))
	sum.CpuHours += used.GetCpuHours()
	sum.MemoryGibHours += used.GetMemoryGibHours()
	sum.DeviceHours += used.GetDeviceHours()
	sum.Executions += used.GetExecutions()
	sum.StorageBytes = max(sum.StorageBytes, used.GetStorageBytes())
	p.put(tableUsage, sum)
}

// UsageCountsFor reports whether a row is of an agent or of one of its descendants.
func UsageCountsFor(row *raftlogv1.DailyUsage, agent string) bool {
	return row.GetAgent() == agent || slices.Contains(row.GetAncestors(), agent)
}

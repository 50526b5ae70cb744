package usage

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// maxRows limits a response.
const maxRows = 100_000

// Service implements skerry.v1.UsageService.
type Service struct {
	Store statestore.Store
	Links links.Directory
	edits task.KeyLock // by quota
}

// GetUsage implements UsageServiceHandler.
func (s *Service) GetUsage(ctx context.Context, req *connect.Request[skerryv1.GetUsageRequest]) (*connect.Response[skerryv1.GetUsageResponse], error) {
	view, id, m := s.Store.Read(), auth.Caller(ctx), req.Msg
	days, err := daysOf(m, s.Store.Now())
	if err != nil {
		return nil, err
	}
	if !slices.Contains([]string{"", "agent", "project"}, m.GetBy()) {
		return nil, problem.Invalid("by", "use agent or project", "%.64q is not a grouping", m.GetBy())
	}
	if m.GetAgent() != "" && !id.Oversees(view, m.GetAgent()) {
		return nil, problem.Missing("agent", "no agent %.64q", m.GetAgent())
	}
	rows := slices.DeleteFunc(rowsOf(view, s.Links, days, dayOf(s.Store.Now())), func(row *raftlogv1.DailyUsage) bool {
		return id.Role != skerryv1.RoleAdmin && (!state.UsageCountsFor(row, id.Subject) || row.GetProject() != id.Agent.GetProject()) ||
			m.GetAgent() != "" && !state.UsageCountsFor(row, m.GetAgent()) || m.GetProject() != "" && row.GetProject() != m.GetProject()
	})
	out := summarize(rows, days, m)
	if len(out.Rows) > maxRows {
		return nil, problem.Limit("firstDay", "100000 rows", "choose a shorter period, one project, or rows by project")
	}
	for _, r := range view.Runners() {
		if r.GetState() != skerryv1.RunnerUp && id.Allows(r.GetName()) {
			out.UnreachableRunners = append(out.UnreachableRunners, r.GetName())
		}
	}
	return connect.NewResponse(out), nil
}

// daysOf lists the days of the requested period.
func daysOf(req *skerryv1.GetUsageRequest, now time.Time) (days []string, _ error) {
	const remedy = "use a date such as 2026-03-01"
	last, err := time.Parse(time.DateOnly, cmp.Or(req.GetLastDay(), dayOf(now)))
	if err != nil {
		return nil, problem.Invalid("lastDay", remedy, "%.64q is not a date", req.GetLastDay())
	}
	first, err := time.Parse(time.DateOnly, cmp.Or(req.GetFirstDay(), dayOf(last.AddDate(0, 0, 1-last.Day()))))
	switch {
	case err != nil:
		return nil, problem.Invalid("firstDay", remedy, "%.64q is not a date", req.GetFirstDay())
	case first.After(last):
		return nil, problem.Invalid("firstDay", "choose an earlier day", "is after the last day, %s", dayOf(last))
	case last.Sub(first) >= state.UsageDays*24*time.Hour:
		return nil, problem.Limit("firstDay", "400 days", "choose a shorter period")
	}
	for day := first; !day.After(last); day = day.AddDate(0, 0, 1) {
		days = append(days, dayOf(day))
	}
	return days, nil
}

// rowsOf returns the stored rows, and rows for the growth of storage since today's samples.
func rowsOf(view state.Reader, runners links.Directory, days []string, today string) []*raftlogv1.DailyUsage {
	rows := view.Usage(days[0], days[len(days)-1])
	if !slices.Contains(days, today) {
		return rows
	}
	for _, row := range storageRows(view, runners, today) {
		if sampled := view.StoredUsage(row).GetStorageBytes(); row.StorageBytes > sampled {
			row.StorageBytes -= sampled
			rows = append(rows, row)
		}
	}
	return rows
}

// sums adds amounts by day, project and agent.
type sums map[[3]string]*skerryv1.UsageAmounts

// add sums storage within a day. Across days, the highest value counts.
func (s sums) add(key [3]string, used *skerryv1.UsageAmounts) {
	if s[key] == nil {
		s[key] = &skerryv1.UsageAmounts{}
	}
	sum := s[key]
	addHours(sum, used)
	if key[0] == "" {
		sum.StorageBytes = max(sum.StorageBytes, used.GetStorageBytes())
	} else {
		sum.StorageBytes += used.GetStorageBytes()
	}
}

func addHours(sum, used *skerryv1.UsageAmounts) {
	sum.CpuHours += used.GetCpuHours()
	sum.MemoryGibHours += used.GetMemoryGibHours()
	sum.DeviceHours += used.GetDeviceHours()
	sum.Executions += used.GetExecutions()
}

func (s sums) rows() (rows []*skerryv1.UsageRow) {
	for _, key := range slices.SortedFunc(maps.Keys(s), func(a, b [3]string) int { return slices.Compare(a[:], b[:]) }) {
		rows = append(rows, &skerryv1.UsageRow{Day: key[0], Project: key[1], Agent: key[2], Used: s[key]})
	}
	return rows
}

// overDays merges the days of each project and agent.
func overDays(daily []*skerryv1.UsageRow) []*skerryv1.UsageRow {
	merged := sums{}
	for _, row := range daily {
		merged.add([3]string{"", row.Project, row.Agent}, row.Used)
	}
	return merged.rows()
}

func amountsOf(row *raftlogv1.DailyUsage) *skerryv1.UsageAmounts {
	return &skerryv1.UsageAmounts{CpuHours: row.GetCpuHours(), MemoryGibHours: row.GetMemoryGibHours(), DeviceHours: row.GetDeviceHours(),
		StorageBytes: row.GetStorageBytes(), Executions: row.GetExecutions()}
}

func summarize(rows []*raftlogv1.DailyUsage, days []string, req *skerryv1.GetUsageRequest) *skerryv1.GetUsageResponse {
	groups, series := sums{}, sums{}
	for _, day := range days {
		series.add([3]string{day}, nil)
	}
	for _, row := range rows {
		key, used := [3]string{row.GetDay(), row.GetProject(), row.GetAgent()}, amountsOf(row)
		if req.GetBy() == "project" {
			key[2] = ""
		}
		groups.add(key, used)
		series.add([3]string{row.GetDay()}, used)
	}
	out := &skerryv1.GetUsageResponse{FirstDay: days[0], LastDay: days[len(days)-1], Rows: groups.rows(), Days: series.rows()}
	out.Total = proto.CloneOf(overDays(out.Days)[0].Used)
	if !req.GetDaily() {
		out.Rows = overDays(out.Rows)
	}
	return out
}

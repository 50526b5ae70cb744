package usage

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The limits of a quota, by field name.
const (
	cpuHours     = "cpu_hours"
	memoryHours  = "memory_gib_hours"
	deviceHours  = "device_hours"
	storageBytes = "storage_bytes"
	instances    = "instances"
)

var limitFields = []string{cpuHours, memoryHours, deviceHours, storageBytes, instances}

// hourLimit describes a limit that applies per period.
type hourLimit struct {
	field, unit string
	most        func(*skerryv1.Quota) float64
	used        func(*skerryv1.UsageAmounts) float64
}

var hourLimits = []hourLimit{
	{cpuHours, "CPU hours", (*skerryv1.Quota).GetCpuHours, (*skerryv1.UsageAmounts).GetCpuHours},
	{memoryHours, "GiB hours of memory", (*skerryv1.Quota).GetMemoryGibHours, (*skerryv1.UsageAmounts).GetMemoryGibHours},
	{deviceHours, "device hours", (*skerryv1.Quota).GetDeviceHours, (*skerryv1.UsageAmounts).GetDeviceHours},
}

func quotaField(name string) protoreflect.FieldDescriptor {
	return (*skerryv1.Quota)(nil).ProtoReflect().Descriptor().Fields().ByTextName(name)
}

func hasLimit(q *skerryv1.Quota, field string) bool { return q.ProtoReflect().Has(quotaField(field)) }

func projectQuota(project string) string { return "project/" + project }

// quotaRecords returns the named quota's record, or all if the name is empty.
func quotaRecords(view state.Reader, name string) []*raftlogv1.Record {
	return view.Records(state.QuotaScope, state.QuotaKind, name, nil) // they never expire
}

// applicable returns the records of all quotas that limit an agent.
func applicable(view state.Reader, agent *raftlogv1.Agent) []*raftlogv1.Record {
	records := quotaRecords(view, projectQuota(agent.GetProject()))
	for _, name := range append(view.Ancestors(agent.GetName()), agent.GetName()) {
		records = append(records, quotaRecords(view, state.AgentQuota(name))...)
	}
	return records
}

func quotaOf(r *raftlogv1.Record) *skerryv1.Quota {
	q := &skerryv1.Quota{}
	_ = proto.Unmarshal(r.GetValue(), q) // SetQuota encoded it
	return q
}

// periodOf returns the calendar period that contains now. Weeks start on Monday.
func periodOf(period string, now time.Time) (start, end time.Time) {
	today := now.UTC().Truncate(24 * time.Hour)
	switch period {
	case "day":
		return today, today.AddDate(0, 0, 1)
	case "week":
		start = today.AddDate(0, 0, -(int(today.Weekday())+6)%7)
		return start, start.AddDate(0, 0, 7)
	}
	start = today.AddDate(0, 0, 1-today.Day())
	return start, start.AddDate(0, 1, 0)
}

// hoursUsed sums the rows that count toward a quota in its current period.
func hoursUsed(view state.Reader, q *skerryv1.Quota, now time.Time) *skerryv1.UsageAmounts {
	start, _ := periodOf(q.GetPeriod(), now)
	used := &skerryv1.UsageAmounts{}
	for _, row := range view.Usage(dayOf(start), dayOf(now)) {
		if row.GetProject() == q.GetProject() || q.GetAgent() != "" && state.UsageCountsFor(row, q.GetAgent()) {
			addHours(used, amountsOf(row))
		}
	}
	return used
}

// agentsUnder lists the agents whose storage counts toward a quota.
func agentsUnder(view state.Reader, q *skerryv1.Quota) (names []string) {
	if q.GetAgent() != "" {
		for _, child := range view.Descendants(q.GetAgent()) {
			names = append(names, child.GetName())
		}
		return append(names, q.GetAgent())
	}
	for _, agent := range view.Agents() {
		if agent.GetProject() == q.GetProject() {
			names = append(names, agent.GetName())
		}
	}
	return names
}

func storageUsed(view state.Reader, q *skerryv1.Quota) (bytes uint64) {
	for _, agent := range agentsUnder(view, q) {
		bytes += storageOf(view, agent)
	}
	return bytes
}

func statusOf(view state.Reader, runners links.Directory, q *skerryv1.Quota, now time.Time) *skerryv1.QuotaStatus {
	_, end := periodOf(q.GetPeriod(), now)
	status := &skerryv1.QuotaStatus{Quota: q, Used: hoursUsed(view, q, now), Resets: timestamppb.New(end)}
	status.Used.Instances, status.Used.StorageBytes = instancesUsed(view, runners, q)
	status.Used.StorageBytes += storageUsed(view, q)
	for _, limit := range hourLimits {
		if hasLimit(q, limit.field) && limit.used(status.Used) >= limit.most(q) {
			status.Exceeded = append(status.Exceeded, limit.field)
		}
	}
	if q.StorageBytes != nil && status.Used.StorageBytes >= q.GetStorageBytes() {
		status.Exceeded = append(status.Exceeded, storageBytes)
	}
	if q.Instances != nil && status.Used.Instances >= q.GetInstances() {
		status.Exceeded = append(status.Exceeded, instances)
	}
	return status
}

// ListQuotas implements UsageServiceHandler.
func (s *Service) ListQuotas(ctx context.Context, _ *connect.Request[skerryv1.ListQuotasRequest]) (*connect.Response[skerryv1.ListQuotasResponse], error) {
	view, id, out := s.Store.Read(), auth.Caller(ctx), &skerryv1.ListQuotasResponse{}
	own := applicable(view, id.Agent)
	for _, r := range quotaRecords(view, "") {
		if q := quotaOf(r); slices.Contains(own, r) || id.Oversees(view, q.GetAgent()) {
			out.Quotas = append(out.Quotas, statusOf(view, s.Links, q, s.Store.Now()))
		}
	}
	return connect.NewResponse(out), nil
}

// SetQuota implements UsageServiceHandler.
func (s *Service) SetQuota(ctx context.Context, req *connect.Request[skerryv1.SetQuotaRequest]) (*connect.Response[skerryv1.SetQuotaResponse], error) {
	name, err := recordName(s.Store.Read(), req.Msg.GetQuota())
	if err != nil {
		return nil, err
	}
	unlock, err := s.edits.Lock(ctx, name)
	if err != nil {
		return nil, err
	}
	defer unlock()
	q := &skerryv1.Quota{Period: "month"}
	for _, r := range quotaRecords(s.Store.Read(), name) {
		q = quotaOf(r)
	}
	if err := edit(q, req.Msg); err != nil {
		return nil, err
	}
	record := &raftlogv1.Record{Scope: state.QuotaScope, Kind: state.QuotaKind, Name: name}
	if slices.ContainsFunc(limitFields, func(field string) bool { return hasLimit(q, field) }) {
		if record.Value, err = proto.Marshal(q); err != nil {
			return nil, err
		}
	} else if len(req.Msg.GetUnset()) == 0 {
		return nil, problem.Invalid("quota", "set CPU, memory or device hours, storage or instances", "has no limit")
	}
	if _, err := s.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_PutRecord{PutRecord: &raftlogv1.PutRecord{Record: record}}}); err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.SetQuotaResponse{Status: statusOf(s.Store.Read(), s.Links, q, s.Store.Now())}), nil
}

// recordName refuses an unknown project or agent, because a typing error would limit nobody.
func recordName(view state.Reader, q *skerryv1.Quota) (string, error) {
	field, name, record := "agent", q.GetAgent(), state.AgentQuota(q.GetAgent())
	exists := func(a *raftlogv1.Agent) bool { return a.GetName() == name }
	if q.GetAgent() == "" {
		field, name, record = "project", q.GetProject(), projectQuota(q.GetProject())
		exists = func(a *raftlogv1.Agent) bool { return a.GetProject() == name }
	}
	switch {
	case (q.GetAgent() == "") == (q.GetProject() == ""):
		return "", problem.Invalid("quota", "name one of them", "needs either a project or an agent")
	case !input.NamePattern.MatchString(name) || len(quotaRecords(view, record)) == 0 && !slices.ContainsFunc(view.Agents(), exists):
		e := problem.Missing("quota."+field, "no %s %.64q", field, name)
		e.Remedy = "check the name, or create a token for it first"
		return "", e
	}
	return record, nil
}

func edit(q *skerryv1.Quota, req *skerryv1.SetQuotaRequest) error {
	for i, name := range req.GetUnset() {
		known := false
		for _, field := range limitFields {
			if name == "all" || name == field || name == quotaField(field).JSONName() {
				q.ProtoReflect().Clear(quotaField(field))
				known = true
			}
		}
		if !known {
			return problem.Invalid(fmt.Sprintf("unset[%d]", i), "use "+strings.Join(limitFields, ", ")+" or all", "%.64q is not a limit", name)
		}
	}
	proto.Merge(q, req.GetQuota())
	q.ProtoReflect().SetUnknown(nil)
	if !slices.Contains([]string{"day", "week", "month"}, q.GetPeriod()) {
		return problem.Invalid("quota.period", "use day, week or month", "%.64q is not a period", q.GetPeriod())
	}
	for _, limit := range hourLimits {
		if !validHours(limit.most(q)) {
			return problem.Invalid("quota."+quotaField(limit.field).JSONName(), "use a number from 0 to 1000000000", "%v is out of range", limit.most(q))
		}
	}
	return nil
}

package usage

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/access/rules"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/cleanup"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// statusTTL is how long a quota's use is reused, so that launches do not each sum it.
const statusTTL = time.Second

// Guard is the interceptor that refuses calls over a quota.
type Guard struct {
	Store     statestore.Store
	Links     links.Directory
	Collector *Collector
	// Live returns a workspace as its runner has it now, or nil.
	Live func(ctx context.Context, ws *raftlogv1.Workspace, timeout time.Duration) *skerryv1.Workspace
	// HoldsDevices reports whether an instance of the caller has devices for as long as it runs.
	HoldsDevices func(ctx context.Context, instance string) (bool, error)

	starts task.KeyLock // by quota
	// borrowers has the group that may exceed each owner's quota of instances.
	borrowers sync.Map

	mu       sync.Mutex
	statuses map[*raftlogv1.Record]*skerryv1.QuotaStatus
	filled   time.Time
}

// WrapUnary implements connect.Interceptor.
func (g *Guard) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		if removal, ok := req.Any().(*skerryv1.RemoveRunnerRequest); ok {
			_ = g.Collector.Collect(ctx, removal.GetRunner()) // its last chance; a failure must not prevent the removal
		}
		procedure, message := req.Spec().Procedure, routing.Unwrap(req.Any())
		refusal := g.Check(ctx, procedure, message)
		if refusal == nil {
			if err := g.checkRenewal(ctx, message); err != nil {
				return nil, err
			}
			return next(ctx, req)
		}
		if !mayBeRepeat(procedure, message) {
			return nil, refusal
		}
		// The key may have started work before the quota was used up (I3).
		res, err := next(routing.OnlyKnown(ctx, "over quota"), req)
		if problem.Of(err).GetReason() == problem.RunnerDraining {
			return nil, refusal
		}
		return res, err
	}
}

// WrapStreamingHandler implements connect.Interceptor.
func (g *Guard) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		if refusal := g.Check(ctx, conn.Spec().Procedure, nil); refusal != nil {
			return refusal
		}
		return next(ctx, conn)
	}
}

// WrapStreamingClient implements connect.Interceptor.
func (g *Guard) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

// Check returns an error if a quota of the caller forbids a call.
func (g *Guard) Check(ctx context.Context, procedure string, req any) *problem.Error {
	needs := limitsOf(procedure, req)
	if run, ok := req.(runRequest); ok && run.GetOptions().GetInstance() != "" && cleanup.Request(req) {
		needs = []string{cpuHours, memoryHours} // the instance decides what rm is
	} else if cleanup.Request(req) {
		return nil
	}
	return g.checkLimits(ctx, needs)
}

// AdmitDevices returns an error if the caller has used up its device hours.
func (g *Guard) AdmitDevices(ctx context.Context) error {
	if refusal := g.checkLimits(ctx, []string{deviceHours}); refusal != nil {
		return refusal
	}
	return nil
}

// checkRenewal applies the device hours to an instance that holds devices. It asks the runner only if they are used up.
func (g *Guard) checkRenewal(ctx context.Context, req any) error {
	update, _ := req.(*skerryv1.UpdateInstanceRequest)
	if update.GetTimeoutS() == 0 {
		return nil
	}
	refusal := g.checkLimits(ctx, []string{deviceHours})
	if refusal == nil {
		return nil
	}
	if holds, err := g.HoldsDevices(ctx, update.InstanceId); !holds {
		return err
	}
	return refusal
}

func (g *Guard) checkLimits(ctx context.Context, needs []string) *problem.Error {
	agent := auth.Caller(ctx).Agent
	if agent == nil || len(needs) == 0 {
		return nil
	}
	view := g.Store.Read()
	for _, record := range applicable(view, agent) {
		status := g.status(view, record)
		for _, field := range status.GetExceeded() {
			if !slices.Contains(needs, field) {
				continue
			}
			if field == storageBytes {
				status = g.withoutBuildCache(ctx, status.GetQuota(), agent.GetName())
			}
			if field != storageBytes || status.GetUsed().GetStorageBytes() >= status.GetQuota().GetStorageBytes() {
				return exceeded(status, field)
			}
		}
	}
	return nil
}

// maxAsked limits the workspaces whose runners one refusal asks.
const maxAsked = 16

// withLiveStorage sums a quota's storage again before a call is refused, because recorded
// heads lag behind deletions. It asks the runners of the caller's workspaces, and of the
// largest other ones.
func (g *Guard) withLiveStorage(ctx context.Context, q *skerryv1.Quota, caller string) *skerryv1.QuotaStatus {
	view := g.Store.Read()
	var own, others []*raftlogv1.Workspace
	for _, agent := range agentsUnder(view, q) {
		if counted := countedWorkspaces(view, agent); agent == caller {
			own = counted
		} else {
			others = append(others, counted...)
		}
	}
	slices.SortFunc(others, func(a, b *raftlogv1.Workspace) int {
		return cmp.Compare(b.GetHead().GetBytes(), a.GetHead().GetBytes())
	})
	var used atomic.Uint64
	var asked sync.WaitGroup
	used.Store(storageUsed(view, q))
	asked.Go(func() { used.Add(g.liveInstanceBytes(ctx, agentSet(view, q), caller)) })
	for i, ws := range slices.Concat(own, others) {
		if i < maxAsked && g.Live != nil {
			asked.Go(func() {
				if live := g.Live(ctx, ws, links.CurrentTimeout); live != nil {
					used.Add(live.GetUsage().GetBytes() - ws.GetHead().GetBytes()) // wraps around for a decrease
				}
			})
		}
	}
	asked.Wait()
	return &skerryv1.QuotaStatus{Quota: q, Used: &skerryv1.UsageAmounts{StorageBytes: used.Load()}}
}

// status caches by record. A changed quota is another record, so it applies immediately.
func (g *Guard) status(view state.Reader, record *raftlogv1.Record) *skerryv1.QuotaStatus {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.filled) > statusTTL {
		g.statuses, g.filled = map[*raftlogv1.Record]*skerryv1.QuotaStatus{}, time.Now()
	}
	if g.statuses[record] == nil {
		g.statuses[record] = statusOf(view, g.Links, quotaOf(record), g.Store.Now())
	}
	return g.statuses[record]
}

type runRequest interface{ GetOptions() *skerryv1.RunOptions }

// limitsOf returns the limits that a call needs to be within.
func limitsOf(procedure string, req any) []string {
	rule := rules.For(procedure)
	starts := rule.GetEffect() == skerryv1.Effect_EFFECT_START
	run, _ := req.(runRequest)
	update, _ := req.(*skerryv1.UpdateInstanceRequest)
	switch {
	case update.GetTimeoutS() > 0, update.GetLimits() != nil, procedure == rpc.InstanceServiceResumeInstanceProcedure: // only a running instance can delete its files
		return []string{cpuHours, memoryHours}
	case starts && (rule.GetPermission() == skerryv1.PermissionNPU || run != nil && run.GetOptions().GetNpu() > 0):
		return []string{cpuHours, memoryHours, deviceHours, storageBytes}
	case starts && rule.GetPermission() != skerryv1.PermissionTransfer:
		return []string{cpuHours, memoryHours, storageBytes}
	case starts, rule.GetEffect() == skerryv1.Effect_EFFECT_WRITE_FILE, rule.GetAddsStorage():
		return []string{storageBytes}
	}
	return nil
}

// mayBeRepeat reports whether the runner can look up the request's idempotency key
// without starting anything.
func mayBeRepeat(procedure string, req any) bool {
	if resume, ok := req.(*skerryv1.ResumeInstanceRequest); ok {
		return resume.GetIdempotencyKey() != ""
	}
	if run, ok := req.(runRequest); ok {
		return run.GetOptions().GetIdempotencyKey() != "" && !run.GetOptions().GetFirstUse()
	}
	keyed, ok := req.(interface{ GetIdempotencyKey() string })
	rule := rules.For(procedure)
	return ok && keyed.GetIdempotencyKey() != "" && rule.GetEffect() == skerryv1.Effect_EFFECT_START && !rule.GetNoKeyLookup()
}

func ownerOf(q *skerryv1.Quota) string {
	if q.GetAgent() != "" {
		return "agent " + q.GetAgent()
	}
	return "project " + q.GetProject()
}

func exceeded(status *skerryv1.QuotaStatus, field string) *problem.Error {
	q := status.GetQuota()
	owner := ownerOf(q)
	limit, used := fmt.Sprintf("%d bytes of storage", q.GetStorageBytes()), fmt.Sprintf("%d bytes", status.GetUsed().GetStorageBytes())
	remedy := "delete files (a plain rm command still runs), artifacts, instances (one that has moved keeps the space of deleted files) or images (for those of forks and builds: skerry image prune)"
	remedy += ", or release recipes and delete reruns"
	for _, l := range hourLimits {
		if l.field == field {
			limit, used = fmt.Sprintf("%g %s per %s", l.most(q), l.unit, cmp.Or(q.GetPeriod(), "month")), fmt.Sprintf("%.4g", l.used(status.GetUsed()))
			remedy = "wait until " + status.GetResets().AsTime().Format("2006-01-02 15:04 MST")
		}
	}
	e := problem.New(connect.CodeResourceExhausted, problem.QuotaExceeded, remedy+", or ask an admin to raise the quota", "%s has used %s of its quota of %s", owner, used, limit)
	e.Limit = owner + ": " + limit
	return e
}

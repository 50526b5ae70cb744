package history

import (
	"cmp"
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	defaultPage, maxPage = 100, 1000
	maxLabels, maxKey    = 64, 128
	// maxLists limits the concurrent queries. Each agent has one at a time.
	maxLists = 4
)

// Service implements skerry.v1.InstanceHistoryService.
type Service struct {
	collector *Collector
	maxAge    time.Duration
	agents    task.KeyLock
	lists     chan struct{}
}

// NewService returns the service of a history that keeps records for maxAge.
func NewService(c *Collector, maxAge time.Duration) *Service {
	return &Service{collector: c, maxAge: maxAge, lists: make(chan struct{}, maxLists)}
}

// ListInstanceHistory implements InstanceHistoryServiceHandler.
func (s *Service) ListInstanceHistory(ctx context.Context, req *connect.Request[skerryv1.ListInstanceHistoryRequest]) (*connect.Response[skerryv1.ListInstanceHistoryResponse], error) {
	q, caller := req.Msg, auth.Caller(ctx)
	err := checkList(caller, q)
	if err != nil {
		return nil, err
	}
	out := &skerryv1.ListInstanceHistoryResponse{KeptSince: timestamppb.New(s.collector.Store.Now().Add(-s.maxAge))}
	if q.PageToken == "" {
		if out.UnreachableRunners, err = s.refresh(ctx, caller, q); err != nil {
			return nil, unavailable(err)
		}
	}
	unlock, err := s.agents.Lock(ctx, caller.Subject)
	if err != nil {
		return nil, err
	}
	defer unlock()
	s.lists <- struct{}{}
	defer func() { <-s.lists }()
	if err := s.collector.Recorder.db.read(ctx, func(t table) error { return t.list(ctx, filterOf(caller, q), q, out) }); err != nil {
		return nil, unavailable(err)
	}
	return connect.NewResponse(out), nil
}

func unavailable(err error) error {
	return problem.New(connect.CodeInternal, problem.Internal, "repeat the call; if it fails again, ask an admin to check the coordinator's disk and log",
		"the coordinator cannot use its history of instances").Because(err)
}

func checkList(caller auth.Identity, q *skerryv1.ListInstanceHistoryRequest) error {
	switch {
	case q.Everybody && caller.Role != skerryv1.RoleAdmin:
		return problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "omit everybody, or use an admin token", "only an admin can list the history of all agents")
	case q.Limit > maxPage:
		return problem.Limit("limit", "1000 records", "request fewer and use nextPageToken")
	case checkID(q.PageToken) != nil:
		return rpcerr.BadPageToken()
	}
	return cmp.Or(checkLabels(q.Labels), checkID(q.InstanceId))
}

func checkLabels(labels map[string]string) error {
	if len(labels) > maxLabels {
		return problem.Limit("labels", "64 labels", "use fewer")
	}
	return nil
}

// checkID accepts "".
func checkID(id string) error {
	if _, err := ids.Parse(ids.Instance, id); id != "" && err != nil {
		return problem.Invalid("instanceId", "use an id that starts with in_", "%.64q is not an instance's id", id)
	}
	return nil
}

// refresh asks the runners that may have news, and names those that did not respond.
func (s *Service) refresh(ctx context.Context, caller auth.Identity, q *skerryv1.ListInstanceHistoryRequest) (missing []string, _ error) {
	c, agent := s.collector, caller.Subject
	if q.Everybody {
		agent = ""
	}
	names, err := c.busyRunners(ctx, agent)
	if err != nil {
		return nil, err
	}
	names = append(names, slices.DeleteFunc(c.Links.Hosts(caller.Subject), func(name string) bool { return c.Links.Get(name) == nil })...)
	slices.Sort(names)
	home := c.Store.Read().InstanceRunner(q.InstanceId).GetName()
	names = slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		return !caller.Allows(name) || c.whyLost(name) != "" || q.InstanceId != "" && name != home
	})
	errs := make([]error, len(names))
	task.Each(names, links.MaxConcurrent, func(i int, name string) { errs[i] = c.Collect(ctx, name) })
	for i, name := range names {
		if errs[i] != nil {
			missing = append(missing, name)
		}
	}
	return missing, c.settle(ctx)
}

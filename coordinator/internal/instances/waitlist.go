package instances

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/auth"
	"skerry.internal/coordinator/internal/input"
	"skerry.internal/internal/telemetry/waitreason"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// A refused start stays listed for listedLife, because its client pauses between calls.
// maxListed limits the entries of one agent.
const listedLife, maxListed = 10 * time.Second, 4096

// waitlist records why starts wait. The zero value is ready.
type waitlist struct {
	mu sync.Mutex
	// agents has each agent's starts by idempotency key. Those without one share an entry.
	agents map[string]map[string]*listedStart
	swept  time.Time
}

type listedStart struct {
	scope          []string
	reason         string
	label          waitreason.Reason
	since, refused time.Time
	calls          uint32
}

// track follows one call. note takes the result of each attempt, and done that of the last.
func (l *waitlist) track(caller auth.Identity, key string) (note, done func(error)) {
	var own *listedStart
	note = func(err error) {
		if !mustWait(err) {
			return
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if own == nil {
			own = l.entry(caller.Subject, key)
			own.calls++
		}
		own.scope, own.reason, own.refused = caller.Runners, waitReason(err), time.Now()
		own.label = waitLabel(err)
	}
	done = func(err error) {
		l.mu.Lock()
		defer l.mu.Unlock()
		if own != nil {
			own.calls--
		}
		if s := l.agents[caller.Subject][key]; s != nil && s.calls == 0 && !mustWait(err) {
			delete(l.agents[caller.Subject], key)
		}
	}
	return note, done
}

func waitReason(err error) string {
	var wire *connect.Error
	errors.As(problem.Connect(err), &wire)
	message := input.Clip(strings.TrimSuffix(wire.Message(), "; "+problem.Of(err).GetRemedy()), input.MaxDetail)
	if isFull(err) {
		return "capacity: " + message
	}
	return strings.TrimPrefix(message, "the instance waits for ")
}

func waitLabel(err error) waitreason.Reason {
	if isFull(err) {
		return waitreason.RunnersFull
	}
	return cmp.Or(waitreason.Of(err), waitreason.Pilot)
}

// WaitReasons returns a reason for each start that no runner has accepted yet.
func (s *Scheduler) WaitReasons() (reasons []waitreason.Reason) {
	l := &s.waitlist
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sweep()
	for _, starts := range l.agents {
		for _, start := range starts {
			for range max(start.calls, 1) {
				reasons = append(reasons, start.label)
			}
		}
	}
	return reasons
}

// entry needs mu.
func (l *waitlist) entry(agent, key string) *listedStart {
	if time.Since(l.swept) > listedLife {
		l.sweep()
	}
	if l.agents == nil {
		l.agents = map[string]map[string]*listedStart{}
	}
	if l.agents[agent] == nil {
		l.agents[agent] = map[string]*listedStart{}
	}
	s := cmp.Or(l.agents[agent][key], &listedStart{since: time.Now()})
	if len(l.agents[agent]) < maxListed {
		l.agents[agent][key] = s
	}
	return s
}

// sweep needs mu.
func (l *waitlist) sweep() {
	l.swept = time.Now()
	maps.DeleteFunc(l.agents, func(_ string, starts map[string]*listedStart) bool {
		maps.DeleteFunc(starts, func(_ string, s *listedStart) bool { return s.calls == 0 && time.Since(s.refused) > listedLife })
		return len(starts) == 0
	})
}

// list merges an agent's starts that have the same reason.
func (l *waitlist) list(visible func(agent string, scope []string) bool) []*skerryv1.WaitingStart {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sweep()
	merged := map[agentKey]*skerryv1.WaitingStart{}
	for agent, starts := range l.agents {
		for _, s := range starts {
			if !visible(agent, s.scope) {
				continue
			}
			key := agentKey{agent, s.reason}
			w := cmp.Or(merged[key], &skerryv1.WaitingStart{Agent: agent, Kind: "instance", WaitingFor: s.reason})
			if w.Since == nil || s.since.Before(w.Since.AsTime()) {
				w.Since = timestamppb.New(s.since)
			}
			w.Count += max(s.calls, 1)
			merged[key] = w
		}
	}
	return slices.Collect(maps.Values(merged))
}

// ListWaitingStarts implements InstancePlacementServiceHandler.
func (p Placement) ListWaitingStarts(ctx context.Context, req *connect.Request[skerryv1.ListWaitingStartsRequest]) (*connect.Response[skerryv1.ListWaitingStartsResponse], error) {
	caller, s := auth.Caller(ctx), p.Starter.Scheduler
	if req.Msg.GetEverybody() && caller.Role != skerryv1.RoleAdmin {
		return nil, problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "omit everybody, or use an admin token", "only an admin can list the starts of all agents")
	}
	visible := func(agent string, scope []string) bool {
		// A reason can name any runner in the scope of the start's token.
		return req.Msg.GetEverybody() || agent == caller.Subject && (len(caller.Runners) == 0 || slices.Equal(scope, caller.Runners))
	}
	starts := append(s.waitlist.list(visible), s.Pools.WaitingCalls(visible)...)
	slices.SortFunc(starts, func(a, b *skerryv1.WaitingStart) int { return a.GetSince().AsTime().Compare(b.GetSince().AsTime()) })
	return connect.NewResponse(&skerryv1.ListWaitingStartsResponse{Starts: starts}), nil
}

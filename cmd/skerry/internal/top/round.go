package top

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

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/api/waits"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// overview is what one round of calls told.
type overview struct {
	runners    []*skerryv1.Runner
	executions []*skerryv1.Execution
	chips      []*skerryv1.ListDevicesResponse // by runner
	transfers  []*skerryv1.Transfer
	// missing says what is not here and why, by the name of the part.
	missing map[string]string
	at      time.Time
}

// Parts of the overview.
const (
	partRunners    = "runners"
	partExecutions = "executions"
	partChips      = "chips"
	partTransfers  = "transfers"
)

const (
	// topPage is how many executions or transfers in one state are asked for.
	topPage = 100
	// topAsked bounds the calls of a round that go to single runners.
	topAsked = 8
	// runnerLimit is how long a round waits for one runner's devices.
	runnerLimit = 3 * time.Second
	// roundLimit is longer than a dead coordinator takes to be given up for the next.
	roundLimit = 45 * time.Second
)

// watcher asks for the overview, each list by one page.
type watcher struct {
	api *client.Client

	mu    sync.Mutex
	chips map[string]*skerryv1.ListDevicesResponse // last answers
	turn  int                                      // which runners' chips are next
	own   bool                                     // the token sees its own executions alone
}

// round fails only when the runners cannot be listed; what else goes wrong is in missing.
func (w *watcher) round(ctx context.Context) (*overview, error) {
	ctx, cancel := context.WithTimeout(ctx, roundLimit)
	defer cancel()
	res, err := w.api.Runners.ListRunners(ctx, connect.NewRequest(&skerryv1.ListRunnersRequest{}))
	if err != nil {
		return nil, err
	}
	o := &overview{runners: res.Msg.Runners, missing: map[string]string{}}
	var executions, chips, transfers string
	var parts sync.WaitGroup
	parts.Go(func() { o.executions, executions = w.executions(ctx) })
	parts.Go(func() { o.chips, chips = w.devices(ctx, o.runners) })
	parts.Go(func() { o.transfers, transfers = w.transfers(ctx) })
	parts.Wait()
	for part, why := range map[string]string{partExecutions: executions, partChips: chips, partTransfers: transfers} {
		if why != "" {
			o.missing[part] = why
		}
	}
	o.at = time.Now()
	return o, nil
}

const morePages = "only the newest are shown"

// executions that run or wait: the caller's own, with their commands, and for an
// admin those of others. The lists are requested concurrently, so that a hung
// runner delays the round once.
func (w *watcher) executions(ctx context.Context) (all []*skerryv1.Execution, missing string) {
	asks := []*skerryv1.ListExecutionsRequest{{State: skerryv1.StateRunning}, {State: skerryv1.StateQueued}}
	if !w.own {
		asks = append(asks, &skerryv1.ListExecutionsRequest{Everybody: true})
	}
	pages, errs := make([]*skerryv1.ListExecutionsResponse, len(asks)), make([]error, len(asks))
	var calls sync.WaitGroup
	for i, ask := range asks {
		ask.Limit, ask.AllowPartial = topPage, true
		calls.Go(func() {
			switch res, err := w.api.Executions.ListExecutions(ctx, connect.NewRequest(ask)); {
			case err == nil:
				pages[i] = res.Msg
			case ask.Everybody && connect.CodeOf(err) == connect.CodePermissionDenied:
				w.own = true
			default:
				errs[i] = err
			}
		})
	}
	calls.Wait()
	var unreachable []string
	known, more := map[string]bool{}, false
	for _, page := range pages {
		for _, e := range page.GetExecutions() {
			if !known[e.Id] && !waits.IsQueuedRank(e) {
				all, known[e.Id] = append(all, e), true
			}
		}
		unreachable, more = append(unreachable, page.GetUnreachableRunners()...), more || page.GetNextPageToken() != ""
	}
	slices.Sort(unreachable)
	return all, strings.Trim(display.WithoutRunners(slices.Compact(unreachable))+"; "+whyMissing(cmp.Or(errs...), more), "; ")
}

func (w *watcher) transfers(ctx context.Context) (all []*skerryv1.Transfer, missing string) {
	more := false
	for _, state := range []string{skerryv1.StateRunning, skerryv1.StateQueued} {
		res, err := w.api.Transfers.ListTransfers(ctx, connect.NewRequest(&skerryv1.ListTransfersRequest{State: state, Limit: topPage}))
		if err != nil {
			return all, whyMissing(err, false)
		}
		all, more = append(all, res.Msg.Transfers...), more || res.Msg.NextPageToken != ""
	}
	return all, whyMissing(nil, more)
}

// devices asks a few runners that have chips, in turn, and keeps what the others
// told before.
func (w *watcher) devices(ctx context.Context, runners []*skerryv1.Runner) (all []*skerryv1.ListDevicesResponse, missing string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	var with, unreachable []string
	for _, r := range runners {
		if r.State != skerryv1.RunnerUp {
			unreachable = append(unreachable, r.Name)
		}
		if r.State == skerryv1.RunnerUp && len(r.Devices) > 0 {
			with = append(with, r.Name)
		}
	}
	slices.Sort(with)
	maps.DeleteFunc(w.chips, func(name string, _ *skerryv1.ListDevicesResponse) bool { return !slices.Contains(with, name) })
	for range min(len(with), topAsked) {
		name := with[w.turn%len(with)]
		w.turn++
		limited, cancel := context.WithTimeout(ctx, runnerLimit)
		res, err := w.api.NPU.ListDevices(limited, connect.NewRequest(&skerryv1.ListDevicesRequest{Runner: name}))
		cancel()
		if connect.CodeOf(err) == connect.CodeDeadlineExceeded {
			unreachable = append(unreachable, name)
			continue
		}
		if err != nil {
			missing = whyMissing(err, false)
			continue
		}
		res.Msg.Runner = name
		w.chips[name] = res.Msg
	}
	for _, name := range with {
		if w.chips[name] != nil {
			all = append(all, w.chips[name])
		}
	}
	return all, cmp.Or(missing, display.WithoutRunners(unreachable))
}

// whyMissing words why a list is not whole; a token that may not see it is no fault.
func whyMissing(err error, more bool) string {
	var denied *connect.Error
	switch {
	case err == nil && more:
		return morePages
	case err == nil:
		return ""
	case errors.As(err, &denied) && denied.Code() == connect.CodePermissionDenied:
		return "not permitted for this token"
	}
	return strings.TrimSpace(display.Message(err))
}

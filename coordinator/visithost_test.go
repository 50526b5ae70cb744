package coordinator

import (
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/options"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/link"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// chipHost stands in for a runnerd in what visits use. All of its state survives a crash, and its
// commands continue meanwhile (I2). The lock of its site guards the fields after stop.
type chipHost struct {
	site  *visitSite
	name  string
	chips uint32
	rack  string
	stop  func()

	number uint32
	random *rand.Rand
	// current has each workspace's latest copy, and aside the earlier ones.
	current map[string]*lineCopy
	aside   []*lineCopy
	// stored has the commits in its store, and replicas the pinned one of each workspace.
	stored   map[string]bool
	replicas map[string]*lineCommit
	journal  map[string]*journaled
	// live are the accepted executions that have not ended, oldest first.
	live   []*journaled
	lastID time.Time
	// linked is when its link began to report, or zero without one.
	linked time.Time
	// traps break the link at the next call of a method.
	traps map[string]linkTrap
}

// linkTrap cuts a runner off for a time. It loses the response if served is set, and else the request.
type linkTrap struct {
	served bool
	length time.Duration
}

func (h *chipHost) start() {
	s := h.site
	token, trust := s.runnerTokens[h.name], s.trust.Clone()
	cfg := link.RunConfig{Dial: s.dialer(h.name), Name: h.name, Endpoints: s.addresses, Token: func() (string, error) { return token, nil }, TLS: trust}
	h.stop = s.background(func(ctx context.Context) error {
		return link.Run(ctx, cfg, h.withTraps(h.handler(ctx)), slog.New(slog.DiscardHandler))
	})
}

func (h *chipHost) kill() {
	h.site.isolate(h.name)
	h.stop()
	h.site.rejoin(h.name)
}

func (h *chipHost) handler(ctx context.Context) http.Handler {
	rest, mux := http.NewServeMux(), http.NewServeMux()
	rest.Handle("/", newNamed(h.name).Handler(ctx))
	simulateStore(rest)
	mux.Handle("/", rest)
	serveLocked(h, mux, rpc.RunnerControlServiceAttachProcedure, func(_ hostCall, req *skerryv1.AttachRequest) (*skerryv1.AttachResponse, error) {
		h.number = req.GetRunnerNumber()
		info := &skerryv1.Runner{Name: h.name, Version: "test", Tier: "none", Slots: 64, Labels: map[string]string{"rack": h.rack}}
		return &skerryv1.AttachResponse{Runner: info, ApiLevel: options.Level(), Inventory: h.inventory()}, nil
	})
	watch := rpc.RunnerControlServiceWatchWorkspacesProcedure
	mux.Handle(watch, connect.NewServerStreamHandler(watch,
		func(call context.Context, _ *connect.Request[skerryv1.WatchWorkspacesRequest], out *connect.ServerStream[skerryv1.WatchWorkspacesResponse]) error {
			call, cancel := context.WithCancel(call)
			defer cancel()
			defer context.AfterFunc(ctx, cancel)()
			return h.watch(call, out)
		}))
	h.serveCopies(mux)
	h.serveExecutions(mux)
	h.serveHeld(mux)
	return mux
}

// withTraps also delays each call by a few milliseconds, so that others can come between.
func (h *chipHost) withTraps(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s, method := h.site, path.Base(r.URL.Path)
		s.lock.Lock()
		trap, trapped := h.traps[method]
		delete(h.traps, method)
		delay := time.Duration(1+h.random.IntN(20)) * time.Millisecond
		s.lock.Unlock()
		time.Sleep(delay)
		if !trapped {
			next.ServeHTTP(w, r)
			return
		}
		if trap.served {
			next.ServeHTTP(httptest.NewRecorder(), r)
		}
		s.logf("%s is cut off at %s: %+v", h.name, method, trap)
		s.cutOffFor(h.name, trap.length)
		w.WriteHeader(http.StatusServiceUnavailable) // the write breaks the connection
	})
}

// hostCall is the context and the headers of a call.
type hostCall struct {
	context.Context
	http.Header
}

// serveLocked serves one RPC under the site's lock.
func serveLocked[Req, Res any](h *chipHost, mux *http.ServeMux, procedure string, f func(hostCall, *Req) (*Res, error)) {
	mux.Handle(procedure, connect.NewUnaryHandler(procedure, func(ctx context.Context, req *connect.Request[Req]) (*connect.Response[Res], error) {
		h.site.lock.Lock()
		defer h.site.lock.Unlock()
		res, err := f(hostCall{ctx, req.Header()}, req.Msg)
		if err != nil {
			return nil, problem.Connect(err)
		}
		return connect.NewResponse(res), nil
	}))
}

// watch reports each change a little late.
func (h *chipHost) watch(ctx context.Context, out *connect.ServerStream[skerryv1.WatchWorkspacesResponse]) error {
	var last *skerryv1.WatchWorkspacesResponse
	h.setLinked(time.Now())
	defer h.setLinked(time.Time{})
	for pause.For(ctx, 30*time.Millisecond) {
		h.site.lock.Lock()
		now, changed := h.inventory(), h.site.changed
		for _, id := range slices.Sorted(maps.Keys(h.current)) {
			now.Workspaces = append(now.Workspaces, h.current[id].status())
		}
		h.site.lock.Unlock()
		if !proto.Equal(now, last) {
			if err := out.Send(now); err != nil {
				return err
			}
		}
		last = now
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

func (h *chipHost) setLinked(since time.Time) {
	h.site.lock.Lock()
	defer h.site.lock.Unlock()
	h.linked = since
}

// inventory never lets a request reserve, so that only faults can explain a wait beside free chips.
func (h *chipHost) inventory() *skerryv1.WatchWorkspacesResponse {
	report := &skerryv1.SchedulingReport{Architecture: "amd64", ReserveAfter: durationpb.New(time.Hour), DefaultTimeout: durationpb.New(time.Minute)}
	out := &skerryv1.WatchWorkspacesResponse{Inventory: true, Capacity: &skerryv1.Capacity{}, Scheduling: report, Running: uint32(len(h.live))}
	if h.chips > 0 {
		report.Chips = []*skerryv1.ChipGroup{{Kind: "npu", Model: "910b", Count: h.chips, Usable: h.chips, Free: h.free()}}
		out.Devices = []*skerryv1.DeviceCount{{Kind: "npu", Count: h.chips, Free: h.free()}}
	}
	for _, x := range h.live {
		if x.op.chips == 0 || !x.hasTurn {
			continue
		}
		claim := &skerryv1.ChipClaim{Id: x.record.GetId(), Agent: x.record.GetAgent(), Count: x.op.chips, Waiting: x.began.IsZero()}
		if !claim.Waiting {
			claim.Until = timestamppb.New(x.began.Add(time.Minute))
		}
		report.Claims = append(report.Claims, claim)
	}
	return out
}

func (h *chipHost) free() uint32 {
	free := h.chips
	for _, x := range h.live {
		if !x.began.IsZero() {
			free -= x.op.chips
		}
	}
	return free
}

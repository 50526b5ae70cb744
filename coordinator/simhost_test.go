package coordinator

import (
	"cmp"
	"context"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/coordinatortest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/imagesim"
	"skerry.internal/proto/link"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// handoverTime is how long before the end of its job a pilot leaves, and stops its instances.
const handoverTime = 2 * time.Minute

// host is a simulated runner that can be a pilot or a storage runner. Its instances and named
// volumes move. Its workspaces have no files, and it holds no executions for a pool.
type host struct {
	*coordinatortest.Runner
	name string
	// start and kill are set by a site.
	start, kill func()

	// images, if set before run, serves the calls about images.
	images *imagesim.Store
	// names, if set before run, serves them instead.
	names *namedStore
	// latency delays the response to a start, so that a fault can come between. It is set before run.
	latency time.Duration
	// broken has the procedures that fail with an internal error.
	broken sync.Map

	mu         sync.Mutex
	allocation *skerryv1.Allocation
	// leaves is closed when the allocation gets its reason to leave.
	leaves chan struct{}
}

// newHost has capacity for most instances.
func newHost(name string, most uint32) *host {
	h := &host{Runner: instanceRunner(name, most), name: name, allocation: &skerryv1.Allocation{}, leaves: make(chan struct{})}
	h.Instances.MovesInstances = true
	h.Report(&skerryv1.WatchWorkspacesResponse{Inventory: true, Capacity: &skerryv1.Capacity{}})
	return h
}

// limit gives a pilot's job a time limit. It must precede run.
func (h *host) limit(life time.Duration) {
	expires := time.Now().Add(life)
	h.allocation.Expires, h.allocation.Cutoff = timestamppb.New(expires), timestamppb.New(expires.Add(-handoverTime))
	time.AfterFunc(life-handoverTime, func() {
		h.leave(&skerryv1.PoolProblem{Reason: skerryv1.PilotTimeLimit})
		h.EndAllInstances(ending.PilotEnded)
	})
}

// leave keeps the first reason, which may be nil, and returns the allocation.
func (h *host) leave(reason *skerryv1.PoolProblem) *skerryv1.Allocation {
	h.mu.Lock()
	defer h.mu.Unlock()
	if reason != nil && h.allocation.Leaving == nil {
		h.allocation.Leaving = reason
		close(h.leaves)
	}
	return proto.CloneOf(h.allocation)
}

// run keeps a link until ctx ends or the pilot is dismissed.
func (h *host) run(ctx context.Context, cfg link.RunConfig) error {
	ctx, dismiss := context.WithCancel(ctx)
	defer dismiss()
	mux := http.NewServeMux()
	mux.Handle("/", h.Handler(ctx))
	simulateStore(mux)
	simulate(mux, rpc.PilotControlServicePollPilotProcedure, func(call context.Context, req *skerryv1.PollPilotRequest) *skerryv1.PollPilotResponse {
		leaves := h.leaves
		if req.Known.GetLeaving() != nil {
			leaves = nil
		}
		select {
		case <-leaves:
		case <-time.After(time.Duration(req.WaitMs) * time.Millisecond):
		case <-call.Done():
		case <-ctx.Done():
		}
		return &skerryv1.PollPilotResponse{Allocation: h.leave(cmp.Or(req.Leave, req.Known.GetLeaving()))}
	})
	simulate(mux, rpc.PilotControlServiceDismissPilotProcedure, func(context.Context, *skerryv1.DismissPilotRequest) *skerryv1.DismissPilotResponse {
		dismiss()
		return &skerryv1.DismissPilotResponse{}
	})
	simulate(mux, rpc.ImageSupplyServiceGetImageRevisionProcedure, empty[skerryv1.GetImageRevisionRequest, skerryv1.GetImageRevisionResponse])
	watchImages := rpc.ImageSupplyServiceWatchImagesProcedure
	mux.Handle(watchImages, connect.NewServerStreamHandler(watchImages,
		func(call context.Context, _ *connect.Request[skerryv1.WatchImagesRequest], out *connect.ServerStream[skerryv1.WatchImagesResponse]) error {
			err := out.Send(&skerryv1.WatchImagesResponse{Revision: 1})
			select {
			case <-call.Done():
			case <-ctx.Done():
			}
			return err
		}))
	var handler http.Handler = mux
	if h.images != nil {
		handler = h.images.Handler(mux)
	}
	if h.names != nil {
		handler = h.names.handler(mux)
	}
	return link.Run(ctx, cfg, h.withFaults(handler), slog.New(slog.DiscardHandler))
}

func (h *host) withFaults(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, broken := h.broken.Load(r.URL.Path); broken {
			_ = connect.NewErrorWriter().Write(w, r, problem.Connect(problem.New(connect.CodeInternal, problem.Internal, "repair the disk", "input/output error")))
			return
		}
		if r.URL.Path == rpc.InstanceServiceStartInstanceProcedure {
			w = lateWriter{w, h.latency}
		}
		next.ServeHTTP(w, r)
	})
}

type lateWriter struct {
	http.ResponseWriter
	delay time.Duration
}

func (w lateWriter) Write(p []byte) (int, error) {
	time.Sleep(w.delay)
	return w.ResponseWriter.Write(p)
}

// simulateStore serves the calls about workspaces, which have no files.
func simulateStore(mux *http.ServeMux) {
	simulate(mux, rpc.HoldControlServiceListHeldProcedure, empty[skerryv1.ListHeldRequest, skerryv1.ListHeldResponse])
	simulate(mux, rpc.ReclaimControlServiceEraseWorkspaceProcedure, empty[skerryv1.EraseWorkspaceRequest, skerryv1.EraseWorkspaceResponse])
	simulate(mux, rpc.WorkspaceServiceListWorkspacesProcedure, empty[skerryv1.ListWorkspacesRequest, skerryv1.ListWorkspacesResponse])
	simulate(mux, rpc.TransferControlServiceSetGrantKeysProcedure, empty[skerryv1.SetGrantKeysRequest, skerryv1.SetGrantKeysResponse])
	simulate(mux, rpc.TransferControlServiceFenceWorkspacesProcedure, empty[skerryv1.FenceWorkspacesRequest, skerryv1.FenceWorkspacesResponse])
	simulate(mux, rpc.StoreControlServiceCheckStoreProcedure, func(_ context.Context, req *skerryv1.CheckStoreRequest) *skerryv1.CheckStoreResponse {
		return &skerryv1.CheckStoreResponse{Copies: slices.Repeat([]*skerryv1.CheckedCopy{{Intact: true}}, len(req.Copies))}
	})
	simulate(mux, rpc.TransferControlServiceOfferReplicaProcedure, func(context.Context, *skerryv1.OfferReplicaRequest) *skerryv1.OfferReplicaResponse {
		return &skerryv1.OfferReplicaResponse{Bundle: strings.Repeat("0", 64)}
	})
	simulate(mux, rpc.TransferControlServiceAdoptWorkspaceProcedure, func(_ context.Context, req *skerryv1.AdoptWorkspaceRequest) *skerryv1.AdoptWorkspaceResponse {
		return &skerryv1.AdoptWorkspaceResponse{Workspace: &skerryv1.Workspace{Id: req.Workspace, Epoch: req.Epoch, State: skerryv1.WorkspaceReady}}
	})
	simulate(mux, rpc.ReclaimControlServiceAwaitAgentIdleProcedure, func(context.Context, *skerryv1.AwaitAgentIdleRequest) *skerryv1.AwaitAgentIdleResponse {
		return &skerryv1.AwaitAgentIdleResponse{Idle: true}
	})
}

// simulate serves one RPC from a function.
func simulate[Req, Res any](mux *http.ServeMux, procedure string, f func(context.Context, *Req) *Res) {
	mux.Handle(procedure, connect.NewUnaryHandler(procedure, func(ctx context.Context, req *connect.Request[Req]) (*connect.Response[Res], error) {
		return connect.NewResponse(f(ctx, req.Msg)), nil
	}))
}

func empty[Req, Res any](context.Context, *Req) *Res { return new(Res) }

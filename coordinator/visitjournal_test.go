package coordinator

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// journaled is an execution in a chipHost's journal. Its command is the line that it appends when it ends.
type journaled struct {
	record *skerryv1.Execution
	// held and request are set while it is held.
	held    *skerryv1.Held
	request *skerryv1.HeldRequest
	// The rest is set once the runner has accepted it to run.
	op      *lineOp
	copy    *lineCopy
	hasTurn bool
	began   time.Time
}

func noSuchExecution() error { return problem.Missing("executionId", "no such execution") }

func millis(n uint32) time.Duration { return time.Duration(n) * time.Millisecond }

func (h *chipHost) serveExecutions(mux *http.ServeMux) {
	serveLocked(h, mux, rpc.ExecutionServiceRunShellProcedure, func(call hostCall, req *skerryv1.RunShellRequest) (*skerryv1.RunShellResponse, error) {
		id, err := h.submit(call, req)
		if err != nil {
			return nil, err
		}
		x, err := h.awaitEnd(call, id, req.GetOptions().GetWaitMs())
		return &skerryv1.RunShellResponse{Execution: x}, err
	})
	serveLocked(h, mux, rpc.ExecutionServiceGetExecutionProcedure, func(call hostCall, req *skerryv1.GetExecutionRequest) (*skerryv1.GetExecutionResponse, error) {
		x, err := h.awaitEnd(call, req.GetExecutionId(), req.GetWaitMs())
		return &skerryv1.GetExecutionResponse{Execution: x}, err
	})
	serveLocked(h, mux, rpc.ExecutionServiceCancelExecutionProcedure, func(call hostCall, req *skerryv1.CancelExecutionRequest) (*skerryv1.CancelExecutionResponse, error) {
		h.end(h.journal[req.GetExecutionId()], skerryv1.StateCancelled, skerryv1.VerdictCancelled)
		x, err := h.awaitEnd(call, req.GetExecutionId(), 0)
		return &skerryv1.CancelExecutionResponse{Execution: x}, err
	})
	serveLocked(h, mux, rpc.RunnerControlServiceFindExecutionProcedure, func(call hostCall, req *skerryv1.FindExecutionRequest) (*skerryv1.FindExecutionResponse, error) {
		x, err := h.awaitEnd(call, req.GetExecutionId(), 0)
		return &skerryv1.FindExecutionResponse{Agent: x.GetAgent(), Workspace: x.GetWorkspace()}, err
	})
	serveLocked(h, mux, rpc.ReclaimControlServiceAwaitAgentIdleProcedure, func(call hostCall, req *skerryv1.AwaitAgentIdleRequest) (*skerryv1.AwaitAgentIdleResponse, error) {
		holder, busy := "", false
		h.site.await(call, millis(req.GetWaitMs()), func() bool {
			holder, busy = h.writers(req.GetWorkspace())
			return !busy || req.KnownHolder != nil && req.GetKnownHolder() != holder
		})
		return &skerryv1.AwaitAgentIdleResponse{Idle: !busy, Holder: holder}, nil
	})
}

func (h *chipHost) writers(workspace string) (holder string, busy bool) {
	for _, x := range h.live {
		if x.copy.id != workspace {
			continue
		}
		busy = true
		if !x.op.concurrent {
			holder = max(holder, x.record.GetId())
		}
	}
	return holder, busy
}

func (h *chipHost) awaitEnd(call hostCall, id string, waitMS uint32) (*skerryv1.Execution, error) {
	x := h.journal[id]
	if x == nil {
		return nil, noSuchExecution()
	}
	h.site.await(call, millis(waitMS), func() bool { return skerryv1.Terminal(x.record.GetState()) })
	return proto.CloneOf(x.record), nil
}

// lookUp returns the execution of a key, or "". A call that may start nothing gets an error instead of that.
func (h *chipHost) lookUp(call hostCall, key string) (string, error) {
	for id, x := range h.journal {
		if key != "" && x.record.GetIdempotencyKey() == key {
			return id, nil
		}
	}
	if why := call.Get(skerryv1.HeaderOnlyKnown); why != "" {
		return "", problem.Draining(h.name, why)
	}
	return "", nil
}

// newRecord gives an execution an id of this runner, unless it has one.
func (h *chipHost) newRecord(id, agent, workspace string, req *skerryv1.RunShellRequest) *journaled {
	if id == "" {
		h.lastID = time.UnixMilli(max(time.Now().UnixMilli(), h.lastID.UnixMilli()+1))
		id = ids.New(ids.Execution, h.number, h.lastID).String()
	}
	h.journal[id] = &journaled{record: &skerryv1.Execution{Id: id, Agent: agent, Workspace: workspace, Runner: h.name, State: skerryv1.StateQueued,
		IdempotencyKey: req.GetOptions().GetIdempotencyKey(), Command: &skerryv1.Command{Shell: req.GetCommand()}, Times: &skerryv1.Times{Accepted: timestamppb.Now()}}}
	return h.journal[id]
}

// submit follows Engine.Submit and Journal.AcceptHeld.
func (h *chipHost) submit(call hostCall, req *skerryv1.RunShellRequest) (string, error) {
	w, err := h.addressed(call)
	if err != nil {
		return "", err
	}
	id, op := call.Get(skerryv1.HeaderExecution), h.site.ops[req.GetCommand()]
	if key := req.GetOptions().GetIdempotencyKey(); key != "" && call.Get(skerryv1.HeaderOnlyKnown) != "" {
		return h.lookUp(call, key) // even a runner without chips can have held it
	}
	if op.chips > h.chips {
		return "", problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "use another runner", "%s has too few chips", h.name)
	}
	x := h.journal[id]
	if x == nil {
		if first, err := h.lookUp(call, req.GetOptions().GetIdempotencyKey()); first != "" || err != nil {
			return first, err
		}
	} else if x.held == nil || x.held.GetPilot() != "" {
		return id, nil
	}
	if w.fenced {
		return "", staleEpoch(w.id)
	}
	if x == nil {
		x = h.newRecord(id, w.agent, w.id, req)
	}
	x.held, x.op, x.copy, x.record.Epoch = nil, op, w, w.epoch
	h.live = append(h.live, x)
	h.advance()
	return x.record.GetId(), nil
}

// advance starts each execution that has its workspace's turn and its chips.
func (h *chipHost) advance() {
	taken := map[*lineCopy]bool{}
	for _, x := range h.live {
		x.hasTurn = x.op.concurrent || !taken[x.copy]
		taken[x.copy] = taken[x.copy] || !x.op.concurrent
		if !x.hasTurn || !x.began.IsZero() || x.op.chips > h.free() {
			continue
		}
		x.began, x.record.State = time.Now(), skerryv1.StateRunning
		h.site.begin(x.op, h, x.copy)
		time.AfterFunc(x.op.length, func() {
			h.site.lock.Lock()
			defer h.site.lock.Unlock()
			h.end(x, skerryv1.StateCompleted, skerryv1.VerdictExited)
		})
	}
	h.site.notify()
}

// end does nothing unless the execution is live.
func (h *chipHost) end(x *journaled, state, verdict string) {
	at := slices.Index(h.live, x)
	if at < 0 {
		return
	}
	h.live = slices.Delete(h.live, at, at+1)
	x.record.State, x.record.Verdict = state, &skerryv1.Verdict{Kind: verdict}
	h.site.finish(x.op, state == skerryv1.StateCompleted)
	if state == skerryv1.StateCompleted {
		h.commit(x.copy, x.op.line)
	}
	h.advance()
}

func (h *chipHost) serveHeld(mux *http.ServeMux) {
	serveLocked(h, mux, rpc.HoldControlServiceHoldExecutionProcedure, func(call hostCall, req *skerryv1.HoldExecutionRequest) (*skerryv1.HoldExecutionResponse, error) {
		shell := req.GetRequest().GetShell()
		if first, err := h.lookUp(call, shell.GetOptions().GetIdempotencyKey()); first != "" || err != nil {
			return &skerryv1.HoldExecutionResponse{ExecutionId: first, Known: true}, err
		}
		x := h.newRecord("", req.GetHeld().GetAgent(), req.GetHeld().GetWorkspace(), shell)
		x.held, x.request, req.Held.Id = req.GetHeld(), req.GetRequest(), x.record.GetId()
		return &skerryv1.HoldExecutionResponse{ExecutionId: x.record.GetId()}, nil
	})
	serveLocked(h, mux, rpc.HoldControlServiceListHeldProcedure, func(_ hostCall, req *skerryv1.ListHeldRequest) (*skerryv1.ListHeldResponse, error) {
		out := &skerryv1.ListHeldResponse{}
		for _, id := range slices.Sorted(maps.Keys(h.journal)) {
			if held := h.journal[id].held; held != nil && id > req.GetAfter() {
				out.Held = append(out.Held, proto.CloneOf(held))
			}
		}
		return out, nil
	})
	serveLocked(h, mux, rpc.HoldControlServiceAssignHeldProcedure, func(_ hostCall, req *skerryv1.AssignHeldRequest) (*skerryv1.AssignHeldResponse, error) {
		x := h.journal[req.GetExecutionId()]
		if x == nil || x.held == nil || req.GetPilot() != "" && x.held.GetPilot() != "" && x.held.GetPilot() != req.GetPilot() {
			return nil, noSuchExecution()
		}
		x.held.Pilot = req.GetPilot()
		return &skerryv1.AssignHeldResponse{Request: x.request}, nil
	})
	serveLocked(h, mux, rpc.HoldControlServiceEndHeldProcedure, func(_ hostCall, req *skerryv1.EndHeldRequest) (*skerryv1.EndHeldResponse, error) {
		switch x := h.journal[req.GetExecutionId()]; {
		case x == nil || x.held == nil:
		case req.GetVerdict() == nil:
			delete(h.journal, req.GetExecutionId())
		default:
			x.held, x.record.State, x.record.Verdict = nil, req.GetState(), req.GetVerdict()
			h.site.notify()
		}
		return &skerryv1.EndHeldResponse{}, nil
	})
	mux.Handle(rpc.PilotControlServiceExportExecutionProcedure, connect.NewServerStreamHandler(rpc.PilotControlServiceExportExecutionProcedure, h.export))
	mux.Handle(rpc.PilotControlServiceImportExecutionProcedure, connect.NewClientStreamHandler(rpc.PilotControlServiceImportExecutionProcedure, h.importRecord))
}

func (h *chipHost) export(ctx context.Context, req *connect.Request[skerryv1.ExportExecutionRequest], out *connect.ServerStream[skerryv1.ExportExecutionResponse]) error {
	h.site.lock.Lock()
	record, _ := h.awaitEnd(hostCall{Context: ctx}, req.Msg.GetExecutionId(), 0)
	h.site.lock.Unlock()
	if !skerryv1.Terminal(record.GetState()) {
		return problem.Connect(noSuchExecution())
	}
	return out.Send(&skerryv1.ExportExecutionResponse{Part: &skerryv1.ExecutionPart{Record: record}})
}

// importRecord is used only for executions that the runner has held.
func (h *chipHost) importRecord(_ context.Context, in *connect.ClientStream[skerryv1.ImportExecutionRequest]) (*connect.Response[skerryv1.ImportExecutionResponse], error) {
	if !in.Receive() {
		return nil, problem.Connect(noSuchExecution())
	}
	record := in.Msg().GetPart().GetRecord()
	h.site.lock.Lock()
	defer h.site.lock.Unlock()
	if x := h.journal[record.GetId()]; x != nil && x.held != nil {
		x.held, x.record = nil, record
		h.site.notify()
	}
	return connect.NewResponse(&skerryv1.ImportExecutionResponse{}), nil
}

package rpc

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/options"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/link"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/journal"
	"skerry.internal/runnerd/workspace"
)

type control struct {
	runner           *skerryv1.Runner // without its number and load
	instance         string
	attached         func(ctx context.Context, cluster string, number uint32, former ...string) error
	watched, refresh func()
	coordinators     func([]string)
	inventory        inventory
	engine           *execution.Engine
	journal          *journal.Journal // may be nil
	workspaces       *workspace.Manager
	status           func(*workspace.Workspace) *skerryv1.Workspace
	log              *slog.Logger
}

// Attach implements RunnerControlService.
func (s control) Attach(ctx context.Context, req *connect.Request[skerryv1.AttachRequest]) (*connect.Response[skerryv1.AttachResponse], error) {
	if err := s.attached(ctx, req.Msg.ClusterId, req.Msg.RunnerNumber, strings.Split(req.Header().Get(link.HeaderFormer), ",")...); err != nil {
		// The operator of this host must know: the coordinator just ends the link.
		s.log.Error("coordinator refused", "cluster", req.Msg.ClusterId, "err", err)
		return nil, err
	}
	running, queued := s.inventory.load()
	runner := proto.CloneOf(s.runner)
	runner.Number, runner.Running, runner.Queued = req.Msg.RunnerNumber, uint32(running), uint32(queued)
	now := s.inventory.get()
	now.Room = new(hostRoom).get(s.inventory.data)
	runner.Devices, runner.Environments = now.Devices, now.Environments // for older coordinators
	res := &skerryv1.AttachResponse{Instance: s.instance, ApiLevel: options.Level(), Runner: runner, Inventory: now}
	res.Instances, now.Instances = now.Instances, nil
	var err error
	if s.journal != nil {
		res.Agents, err = journal.Instances{Journal: s.journal}.Agents(ctx)
	}
	return answer(res, err)
}

// WatchWorkspaces implements RunnerControlService.
func (s control) WatchWorkspaces(ctx context.Context, _ *connect.Request[skerryv1.WatchWorkspacesRequest], stream *connect.ServerStream[skerryv1.WatchWorkspacesResponse]) error {
	s.watched()
	told := &loadTeller{runner: s.inventory, stream: stream}
	ctx, cancel := context.WithCancel(ctx)
	var telling sync.WaitGroup
	defer telling.Wait()
	defer cancel()
	telling.Go(func() { told.run(ctx) })
	telling.Go(func() { told.reportDisk(ctx) })
	return s.workspaces.Watch(ctx, func(changed []*workspace.Workspace) error {
		out := &skerryv1.WatchWorkspacesResponse{}
		for _, w := range changed {
			out.Workspaces = append(out.Workspaces, s.status(w))
		}
		return told.send(out, true)
	})
}

// loadEvery is how soon a coordinator learns of a load that came without a
// change of a workspace.
const loadEvery = time.Second

// loadTeller sends the load with each change of a workspace, and when it has
// changed alone.
type loadTeller struct {
	runner inventory
	stream *connect.ServerStream[skerryv1.WatchWorkspacesResponse]

	mu              sync.Mutex
	running, queued uint32
	room            hostRoom

	// sending guards the stream and inventory, and is never held during disk I/O. A change of the load needs both locks.
	sending sync.Mutex
	// inventory as it was told last: a message with nothing else; nil: not yet.
	inventory *skerryv1.WatchWorkspacesResponse
}

// send sends out, unless it would tell nothing new.
func (t *loadTeller) send(out *skerryv1.WatchWorkspacesResponse, always bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	running, queued := t.runner.load()
	out.Running, out.Queued = uint32(running), uint32(queued)
	now := t.runner.get()
	now.Room = t.room.get(t.runner.data)
	t.sending.Lock()
	defer t.sending.Unlock()
	news := !proto.Equal(now, t.inventory)
	if !always && !news && out.GetRunning() == t.running && out.GetQueued() == t.queued {
		return nil
	}
	if news {
		proto.Merge(out, now)
		t.inventory = now
	}
	t.running, t.queued = out.GetRunning(), out.GetQueued()
	return t.stream.Send(out)
}

// reportDisk repeats the last inventory with the disk's problem, because a hung disk can block a new one.
func (t *loadTeller) reportDisk(ctx context.Context) {
	for pause.For(ctx, loadEvery) {
		t.sending.Lock()
		if why := t.runner.engine.Runtime.Disk.Problem(); why != "" && t.inventory != nil && t.inventory.LaunchProblem != why {
			t.inventory.LaunchProblem = why
			out := proto.CloneOf(t.inventory)
			out.Running, out.Queued = t.running, t.queued
			_ = t.stream.Send(out) // the watch itself finds that the stream has ended
		}
		t.sending.Unlock()
	}
}

func (t *loadTeller) run(ctx context.Context) {
	tick := time.NewTicker(loadEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-t.runner.engine.Gangs.Changed():
		case <-instances.Freed(t.runner.submitter.instances):
		}
		if t.send(&skerryv1.WatchWorkspacesResponse{}, false) != nil {
			return // the watch itself finds that the stream has ended
		}
	}
}

// WatchEnds implements RunnerControlService.
func (s control) WatchEnds(ctx context.Context, req *connect.Request[skerryv1.WatchEndsRequest], stream *connect.ServerStream[skerryv1.WatchEndsResponse]) error {
	return s.engine.WatchEnds(ctx, req.Msg.Log, req.Msg.After, func(log string, ends []*skerryv1.ExecutionEnd) error {
		return stream.Send(&skerryv1.WatchEndsResponse{Log: log, Ends: ends})
	})
}

// FindExecution implements RunnerControlService.
func (s control) FindExecution(ctx context.Context, req *connect.Request[skerryv1.FindExecutionRequest]) (*connect.Response[skerryv1.FindExecutionResponse], error) {
	if m := s.inventory.submitter.instances; m != nil {
		if agent := m.Owner(req.Msg.ExecutionId); agent != "" {
			return connect.NewResponse(&skerryv1.FindExecutionResponse{Agent: agent}), nil
		}
	}
	agent, workspace, err := s.engine.Owner(ctx, req.Msg.ExecutionId)
	return answer(&skerryv1.FindExecutionResponse{Agent: agent, Workspace: workspace}, err)
}

// measureLayersFor is well below the time that a coordinator waits for CountLive.
const measureLayersFor = 200 * time.Millisecond

// CountLive implements RunnerControlService. A call on behalf of an agent measures its writable layers first.
func (s control) CountLive(ctx context.Context, req *connect.Request[skerryv1.CountLiveRequest]) (*connect.Response[skerryv1.CountLiveResponse], error) {
	cancelled := 0
	if req.Msg.Cancel {
		cancelled = s.engine.CancelAll(req.Msg.Reason)
	}
	if m, agent := s.inventory.submitter.instances, req.Header().Get(skerryv1.HeaderAgent); m != nil && agent != "" {
		m.Layers().Refresh(ctx, measureLayersFor, agent)
	}
	running, queued := s.engine.Load()
	return connect.NewResponse(&skerryv1.CountLiveResponse{Live: uint32(running + queued), Cancelled: uint32(cancelled), Instances: s.inventory.instances()}), nil
}

// RefreshCertificate implements RunnerControlService.
func (s control) RefreshCertificate(context.Context, *connect.Request[skerryv1.RefreshCertificateRequest]) (*connect.Response[skerryv1.RefreshCertificateResponse], error) {
	s.refresh()
	return connect.NewResponse(&skerryv1.RefreshCertificateResponse{}), nil
}

// TellCoordinators implements RunnerControlService.
func (s control) TellCoordinators(_ context.Context, req *connect.Request[skerryv1.TellCoordinatorsRequest]) (*connect.Response[skerryv1.TellCoordinatorsResponse], error) {
	s.coordinators(link.Endpoints(req.Msg.Endpoints))
	return connect.NewResponse(&skerryv1.TellCoordinatorsResponse{}), nil
}

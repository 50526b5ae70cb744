package instances

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/apiretry"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type grants interface {
	SignGrant(root, source, audience string) (string, error)
}

// Mover moves stopped instances. It copies one, records the new runner, and deletes the original.
// The record alone decides which copy gets calls, so a failure leaves at most a surplus copy.
type Mover struct {
	Store  statestore.Store
	Links  links.Directory
	Router routing.InstanceRouter
	Grants grants
	Logger *slog.Logger

	moving task.KeyLock // by instance
}

// Move moves an instance to a runner, which must have the workspace that it mounts.
func (m *Mover) Move(ctx context.Context, i *skerryv1.Instance, runner string) error {
	return m.move(ctx, i, runner, func(*skerryv1.ImportInstanceRequest) error { return nil })
}

// move lets prepare complete the request to the new runner.
func (m *Mover) move(ctx context.Context, i *skerryv1.Instance, runner string, prepare func(*skerryv1.ImportInstanceRequest) error) error {
	ctx, cancel := context.WithTimeout(ctx, links.ReplicaTimeout)
	defer cancel()
	unlock, err := m.moving.Lock(ctx, i.GetId())
	if err != nil {
		return err
	}
	defer unlock()
	if !served(m.Store.Read(), i) {
		return nil
	}
	from, err := m.Router.Reach(i.GetAgent(), i.GetRunner(), "")
	if err != nil {
		return err
	}
	to, err := m.Router.Reach(i.GetAgent(), runner, "")
	if err != nil {
		return err
	}
	if ws := m.Store.Read().Workspace(i.GetWorkspace()); ws.GetRunner() == runner {
		to.Workspace = ws
	}
	export := &skerryv1.ExportInstanceRequest{InstanceId: i.GetId(), Partial: from.Link.JoinsLayers() && to.Link.JoinsLayers()}
	copied, err := m.copy(ctx, export, from, to, prepare)
	wholeMayWork := err != nil && !apiretry.Repeatable(err) && connect.CodeOf(err) != connect.CodeResourceExhausted
	if export.Partial && wholeMayWork { // as when the new runner lacks the instance's image too
		export.Partial = false
		copied, err = m.copy(ctx, export, from, to, prepare)
	}
	if err != nil {
		return err
	}
	if err := m.handOver(ctx, copied, from, to); err != nil {
		return err
	}
	m.Logger.InfoContext(ctx, "instance moved", "instance", i.GetId(), "from", i.GetRunner(), "to", runner)
	m.deleteCopy(ctx, from, i.GetId())
	return nil
}

// copy returns the record that it copied.
func (m *Mover) copy(ctx context.Context, export *skerryv1.ExportInstanceRequest, from, to routing.Target, prepare func(*skerryv1.ImportInstanceRequest) error) (*skerryv1.Instance, error) {
	res, err := routing.Forward(ctx, from, export, from.Link.InstanceMoves.ExportInstance, routing.Reads)
	if err != nil {
		return nil, err
	}
	record, files := res.Msg.GetRecord(), res.Msg.GetFiles()
	if record.GetInstance().GetId() != export.GetInstanceId() {
		return nil, problem.Missing("instanceId", "the runner sent another instance")
	}
	source, err := m.source(files, res.Msg.GetPeer(), from, to)
	if err != nil {
		return nil, err
	}
	req := &skerryv1.ImportInstanceRequest{Record: record, Files: source}
	if req.Mounted, err = m.mountedSources(res.Msg, from, to); err != nil {
		return nil, err
	}
	if err := prepare(req); err != nil {
		return nil, err
	}
	_, err = routing.Forward(ctx, to, req, to.Link.InstanceMoves.ImportInstance, routing.Reads)
	return record.GetInstance(), err
}

// source lets one runner fetch another's image.
func (m *Mover) source(files *skerryv1.StoredImage, peer *skerryv1.PeerAddress, from, to routing.Target) (*skerryv1.CopyImageRequest, error) {
	grant, err := m.Grants.SignGrant(files.GetTree(), from.Link.Name, to.Link.Name)
	return &skerryv1.CopyImageRequest{Agent: to.Workspace.GetAgent(), Id: files.GetImage().GetId(), Tree: files.GetTree(),
		Source: &skerryv1.PullSource{Runner: from.Link.Name, Peer: peer, Grant: grant}}, err
}

// handOver holds the instance's calls while it records the new runner.
func (m *Mover) handOver(ctx context.Context, copied *skerryv1.Instance, from, to routing.Target) error {
	release := m.Router.Router.Gate.Hold(copied.GetId())
	defer release()
	if err := m.checkUnchanged(ctx, copied, from); err != nil {
		m.deleteCopy(ctx, to, copied.GetId())
		return err
	}
	to.Link.Census.AddGuest(copied.GetAgent())
	return m.record(ctx, copied.GetId(), to.Link.Number)
}

// checkUnchanged waits for the calls in flight, which can delete, update or resume the original.
func (m *Mover) checkUnchanged(ctx context.Context, copied *skerryv1.Instance, from routing.Target) error {
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	busy := problem.New(connect.CodeUnavailable, problem.WorkspaceBusy, "wait for the next attempt", "it was used during the copy").Retry()
	for m.Router.Router.Gate.InFlight(copied.GetId()) > 0 {
		if !pause.For(ctx, task.Debounce) {
			return busy
		}
	}
	now, err := recordAt(ctx, from, copied.GetId())
	if err != nil {
		return err
	}
	if !proto.Equal(now.GetStopped(), copied.GetStopped()) || !proto.Equal(now.GetSpec(), copied.GetSpec()) {
		return busy
	}
	return nil
}

func recordAt(ctx context.Context, at routing.Target, id string) (*skerryv1.Instance, error) {
	res, err := routing.Forward(ctx, at, &skerryv1.GetInstanceRequest{InstanceId: id}, at.Link.Instances.GetInstance, routing.Reads)
	if err != nil {
		return nil, err
	}
	return res.Msg.GetInstance(), nil
}

func (m *Mover) record(ctx context.Context, id string, runner uint32) error {
	_, err := m.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_MoveInstance{MoveInstance: &raftlogv1.MovedInstance{Id: id, Runner: runner}}})
	return err
}

// deleteCopy leaves a failure to the next sweep.
func (m *Mover) deleteCopy(ctx context.Context, at routing.Target, id string) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if _, err := routing.Forward(ctx, at, &skerryv1.DeleteInstanceRequest{InstanceId: id}, at.Link.Instances.DeleteInstance, routing.Repeatable); err != nil {
		m.Logger.WarnContext(ctx, "surplus copy of an instance not deleted", "instance", id, "runner", at.Link.Name, "error", err)
	}
}

// served is false for a copy that a move has made or left, and that gets no calls.
func served(view state.Reader, i *skerryv1.Instance) bool {
	return view.InstanceRunner(i.GetId()).GetName() == i.GetRunner()
}

// On lists the instances that a runner serves and that have files.
func (m *Mover) On(ctx context.Context, l *links.Link) ([]*skerryv1.Instance, error) {
	all, err := l.ListInstances(ctx, "")
	view := m.Store.Read()
	return slices.DeleteFunc(all, func(i *skerryv1.Instance) bool { return i.GetRunner() != l.Name || !served(view, i) }), err
}

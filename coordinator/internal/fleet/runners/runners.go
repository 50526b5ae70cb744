package runners

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/fleet/fit"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/link"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type completions interface {
	FollowEnds(ctx context.Context, l *links.Link)
}

type grants interface {
	TellKeys(ctx context.Context, l *links.Link) error
}

type heads interface {
	FollowHeads(ctx context.Context, l *links.Link) error
}

type imageWatcher interface {
	Watch(ctx context.Context, l *links.Link) (start, stop func(), err error)
}

type leadership interface {
	Leads() bool
}

type mover interface {
	CheckRunnerStore(ctx context.Context, l *links.Link) error
	FenceRunner(ctx context.Context, l *links.Link) error
}

type stopper interface {
	Introduce(ctx context.Context, l *links.Link) error
}

type placer interface {
	RunnersFor(view state.Reader, agent string) []fit.Runner
}

const (
	// A runner that stops in order ends its watch first and its calls after.
	drainTimeout = 6 * time.Second
	// Bounds of what a runner may tell of itself.
	maxLabels = 64
)

// Acceptor accepts the links that runners dial, and records which runners are up.
type Acceptor struct {
	Store       statestore.Store
	Links       *links.Set
	Events      *links.Events
	Completions completions
	Grants      grants
	Heads       heads
	Images      imageWatcher
	Leadership  leadership
	Mover       mover
	Stopper     stopper
	Holdings    holdings
	Refuse      rpcerr.Writer
	Logger      *slog.Logger
	Version     string
	Grace       time.Duration
	// Connecting precedes the first call that is routed to a new link.
	Connecting func(runner string)
}

// ServeLink takes a runner's connection and lives as long as it does.
func (a *Acceptor) ServeLink() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		id := auth.Caller(r.Context())
		number, err := a.admitRunner(r, id)
		if err != nil {
			a.Refuse(w, r, rpcerr.From(err))
			return
		}
		release, err := a.Links.Claim(r.Context(), id.Subject)
		if err != nil {
			a.Logger.WarnContext(r.Context(), "link refused", "runner", id.Subject, "remote", r.RemoteAddr, "error", err)
			a.Refuse(w, r, rpcerr.From(err))
			return
		}
		defer release()
		generation, ok := a.Links.Begin()
		if !ok {
			a.Refuse(w, r, rpcerr.ShuttingDown())
			return
		}
		defer a.Links.End()
		endpoints := links.CoordinatorEndpoints(a.Store.Read())
		conn, err := link.Accept(w, r, link.Welcome{Coordinators: endpoints})
		if err != nil {
			a.Logger.WarnContext(r.Context(), "accept link", "runner", id.Subject, "error", err)
			return
		}
		ctx, cancel := untilExpiry(r.Context(), id)
		defer cancel()
		client, err := link.NewClientConn(ctx, conn)
		if err == nil {
			l := links.New(id.Subject, number, id.TokenID, client)
			l.Remote, l.Generation = r.RemoteAddr, generation
			l.Coordinators.Store(&endpoints)
			if id.Certificate {
				l.Peer, _ = auth.PeerOf(r)
			}
			err = a.runLink(ctx, l)
		}
		a.Logger.InfoContext(r.Context(), "link ended", "runner", id.Subject, "reason", err)
	})
}

// untilExpiry ends a link with the token that opened it.
func untilExpiry(ctx context.Context, id auth.Identity) (context.Context, context.CancelFunc) {
	if id.Expires.IsZero() {
		return context.WithCancel(ctx)
	}
	return context.WithDeadline(ctx, id.Expires)
}

// admitRunner checks the request for a link and gives the runner its number.
func (a *Acceptor) admitRunner(r *http.Request, id auth.Identity) (uint32, error) {
	if err := link.CheckUpgrade(r); err != nil {
		return 0, problem.Invalid("", "links are opened by runnerd; a proxy must pass on the Upgrade header (docs/operate/certificates.md#reverse-proxies)", "%v", err)
	}
	if name := r.Header.Get(link.HeaderRunner); name != id.Subject {
		return 0, problem.New(connect.CodePermissionDenied, problem.PermissionDenied,
			"set the runner's name to the subject of its token", "the token is for runner %q, not %.64q", id.Subject, name)
	}
	if known := a.Store.Read().Runner(id.Subject); known != nil {
		return known.GetNumber(), nil
	}
	answer, err := a.Store.Apply(r.Context(), &raftlogv1.Command{Op: &raftlogv1.Command_RegisterRunner{
		RegisterRunner: &raftlogv1.RegisterRunner{Name: id.Subject}}})
	if err != nil {
		return 0, err
	}
	return answer.GetRunner().GetNumber(), nil
}

// runLink attaches the runner, routes calls to it and follows its workspaces
// until the link ends; it gives the reason.
func (a *Acceptor) runLink(ctx context.Context, l *links.Link) error {
	defer func() { _ = l.Conn.Close() }()
	if err := a.attach(ctx, l); err != nil {
		return err
	}
	if err := a.introduce(ctx, l); err != nil {
		return err
	}
	startImages, stopImages, err := a.Images.Watch(ctx, l)
	if err != nil {
		return err
	}
	defer stopImages()
	l.Assigned.Store(int32(len(a.Store.Read().WorkspacesOfRunner(l.Name))))
	a.Connecting(l.Name)
	if !a.Links.Add(l) {
		return rpcerr.NotLeader("this coordinator stopped leading while the runner connected")
	}
	defer a.Links.Remove(l, a.Grace, func() { a.markDown(l.Name, l) })
	startImages()
	if view := a.Store.Read(); view.Runner(l.Name).GetState() == skerryv1.RunnerUp {
		a.Events.Add(view, l.Name, "reconnected", "")
	}
	if err := a.commitRunnerState(ctx, l.Name, skerryv1.RunnerUp, l); err != nil {
		return fmt.Errorf("mark runner up: %w", err)
	}
	a.Logger.InfoContext(ctx, "runner up", "runner", l.Name, "number", l.Number)
	a.Events.LaunchProblem(a.Store.Read(), l.Name, "", l.Inventory().LaunchProblem)
	err = a.follow(ctx, l)
	stopImages()
	a.Events.Add(a.Store.Read(), l.Name, "disconnected", departure(err))
	a.Links.Remove(l, a.Grace, func() { a.markDown(l.Name, l) })
	// The runner may be stopping in order: its running calls may still answer.
	draining, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	l.Conn.Drain(draining)
	return err
}

// departure describes why a runner's stream ended.
func departure(err error) string {
	if err == nil {
		return "the runner closed its link"
	}
	return "the connection broke; the coordinator's log has the error"
}

// follow takes in what the runner tells until its stream of workspaces ends.
func (a *Acceptor) follow(ctx context.Context, l *links.Link) error {
	ctx, cancel := context.WithCancel(ctx)
	var ends sync.WaitGroup
	ends.Go(func() { a.Completions.FollowEnds(ctx, l) })
	defer ends.Wait()
	defer cancel()
	return a.Heads.FollowHeads(ctx, l)
}

// attach tells the runner its number and commits what it tells of itself.
func (a *Acceptor) attach(ctx context.Context, l *links.Link) error {
	ctx, cancel := context.WithTimeout(ctx, links.AttachTimeout)
	defer cancel()
	req := connect.NewRequest(&skerryv1.AttachRequest{ClusterId: a.Store.Read().Cluster().GetClusterId(), RunnerNumber: l.Number})
	req.Header().Set(link.HeaderFormer, strings.Join(a.Store.Read().FormerClusters(), ","))
	res, err := l.Control.Attach(ctx, req)
	if err != nil {
		return fmt.Errorf("attach runner: %w", err)
	}
	told := res.Msg.GetRunner()
	if err := checkRunner(l.Name, told); err != nil {
		return fmt.Errorf("attach runner: %w", err)
	}
	if err := refuseVersion(a.Version, told.GetVersion()); err != nil {
		return fmt.Errorf("attach runner: %w", err)
	}
	addPoolLabels(a.Store.Read(), l.Name, told)
	l.Running.Store(told.GetRunning())
	l.Queued.Store(told.GetQueued())
	l.APILevel = res.Msg.GetApiLevel()
	l.IsPilot = a.Store.Read().Pilot(l.Name) != nil
	l.Instance = input.Clip(res.Msg.GetInstance(), input.MaxDetail)
	l.Take(firstInventory(res.Msg))
	noteGuests(a.Store.Read(), l, res.Msg.GetAgents())
	if known := a.Store.Read().Runner(l.Name); sameRunner(known, told) {
		return nil
	}
	_, err = a.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_RegisterRunner{
		RegisterRunner: &raftlogv1.RegisterRunner{Name: l.Name, Version: told.GetVersion(), Tier: told.GetTier(),
			Labels: told.GetLabels(), Slots: told.GetSlots(), StorageOnly: told.GetStorageOnly()}}})
	return err
}

// firstInventory is what placement knows from the moment that a runner is up until its first report.
func firstInventory(res *skerryv1.AttachResponse) *skerryv1.WatchWorkspacesResponse {
	inventory := res.GetInventory()
	if inventory == nil { // an older runner
		inventory = &skerryv1.WatchWorkspacesResponse{Devices: res.GetRunner().GetDevices(), Environments: res.GetRunner().GetEnvironments()}
	}
	inventory.Instances = res.GetInstances()
	return inventory
}

// noteGuests finds the agents whose executions on a runner belong to no workspace.
func noteGuests(view state.Reader, l *links.Link, agents []string) {
	for _, agent := range agents {
		if !view.Runner(l.Name).GetStorageOnly() && view.WorkspaceOf(agent, l.Name) == nil && view.BranchOf(agent, l.Name) == nil {
			l.Census.AddGuest(agent)
		}
	}
}

// addPoolLabels gives a pilot the labels that its pool promises.
func addPoolLabels(view state.Reader, name string, told *skerryv1.Runner) {
	if pool := view.Pool(view.Pilot(name).GetPool()); pool != nil {
		labels := map[string]string{}
		maps.Copy(labels, told.GetLabels())
		maps.Copy(labels, state.PoolSpec(pool).GetLabels())
		labels[skerryv1.LabelPool], told.Labels = pool.GetName(), labels
	}
}

// checkRunner bounds what goes into the replicated state.
func checkRunner(name string, told *skerryv1.Runner) error {
	if told.GetName() != "" && told.GetName() != name {
		return problem.Invalid("runner.name", "set the runner's name to the subject of its token", "is %.64q, not %q", told.GetName(), name)
	}
	if len(told.GetLabels()) > maxLabels {
		return problem.Limit("runner.labels", "64 labels", "use fewer")
	}
	for key, value := range told.GetLabels() {
		if len(key) > input.MaxLabelText || len(value) > input.MaxLabelText {
			return problem.Limit("runner.labels", "256 bytes per key or value", "shorten them")
		}
	}
	if len(told.GetVersion()) > input.MaxLabelText || len(told.GetTier()) > input.MaxLabelText {
		return problem.Limit("runner", "256 bytes of version or tier", "shorten them")
	}
	return nil
}

func sameRunner(known *raftlogv1.Runner, told *skerryv1.Runner) bool {
	return known.GetVersion() == told.GetVersion() && known.GetTier() == told.GetTier() &&
		known.GetStorageOnly() == told.GetStorageOnly() && known.GetSlots() == told.GetSlots() && maps.Equal(known.GetLabels(), told.GetLabels())
}

// commitRunnerState commits a change of the state or of the chips only, never a heartbeat. chips is nil if their number is unknown.
func (a *Acceptor) commitRunnerState(ctx context.Context, name, state string, l *links.Link) error {
	view := a.Store.Read()
	known := view.Runner(name)
	if known == nil { // removed meanwhile
		return nil
	}
	op := &raftlogv1.SetRunnerState{Name: name, State: state}
	if l != nil && view.DescribesDownRunners() {
		addEquipment(op, known, l)
	}
	if known.GetState() == state && op.Chips == nil && op.Volumes == nil {
		return nil
	}
	if state == skerryv1.RunnerDown && view.MovesInstances() { // a later leader could not ask it
		op.Holdings = proto.CloneOf(a.Holdings.Last(name))
		if view.DescribesDownRunners() {
			a.Links.Census(name).RecordGroups(op.Holdings)
		}
	}
	_, err := a.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_SetRunnerState{SetRunnerState: op}})
	return err
}

// MarkDown commits that a runner stayed away.
func (a *Acceptor) MarkDown(name string) { a.markDown(name, nil) }

func (a *Acceptor) markDown(name string, last *links.Link) {
	if a.Links.Get(name) != nil || !a.Leadership.Leads() || a.Store.Read().Runner(name) == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), links.AttachTimeout)
	defer cancel()
	if err := a.commitRunnerState(ctx, name, skerryv1.RunnerDown, last); err != nil {
		a.Logger.WarnContext(ctx, "mark runner down", "runner", name, "error", err)
		return
	}
	// One that returned meanwhile found itself up still and committed nothing.
	if l := a.Links.Get(name); l != nil {
		if err := a.commitRunnerState(ctx, name, skerryv1.RunnerUp, l); err != nil {
			a.Logger.WarnContext(ctx, "mark runner up", "runner", name, "error", err)
		}
		return
	}
	a.Logger.WarnContext(ctx, "runner down", "runner", name)
}

// attachEach is what taking one of very many links may need that come at once.
const attachEach = 5 * time.Millisecond

// ExpectRunners gives runners that were up before this start time to dial again,
// the more of them there are the longer: none counts as down because the leader
// was busy with the others.
func (a *Acceptor) ExpectRunners() {
	all := a.Store.Read().Runners()
	grace := returnGrace(a.Grace, len(all))
	for _, r := range all {
		if r.GetState() == skerryv1.RunnerUp {
			a.Links.Expect(r.GetName(), grace, func() { a.MarkDown(r.GetName()) })
		}
	}
}

func returnGrace(configured time.Duration, runners int) time.Duration {
	return max(configured, links.AttachTimeout) + time.Duration(runners)*attachEach
}

// introduce tells a runner, before any call is routed to it, whose grants to
// take and which workspaces went on elsewhere while it was away.
func (a *Acceptor) introduce(ctx context.Context, l *links.Link) error {
	if err := a.Grants.TellKeys(ctx, l); err != nil {
		return fmt.Errorf("tell grant keys: %w", err)
	}
	storeID := a.Store.Read().Runner(l.Name).GetStoreId()
	if err := a.Mover.CheckRunnerStore(ctx, l); err != nil {
		return fmt.Errorf("check store: %w", err)
	}
	if storeID != "" && storeID != a.Store.Read().Runner(l.Name).GetStoreId() {
		a.Holdings.ReportLoss(ctx, l.Name, "returned without its data", a.Holdings.Last(l.Name))
	}
	if err := a.Mover.FenceRunner(ctx, l); err != nil {
		return fmt.Errorf("fence workspaces: %w", err)
	}
	if err := a.Stopper.Introduce(ctx, l); err != nil {
		return fmt.Errorf("stop archived agents: %w", err)
	}
	return nil
}

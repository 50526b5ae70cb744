// Package links holds the live connections to runners.
//
// Runners' connection attempts are not limited, even when all of them reconnect together. A refusal
// would come after the TLS handshake, and so would only cause another handshake.
package links

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/state"
	pki "skerry.internal/proto/identity"
	"skerry.internal/proto/link"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/proto/wire"
)

// Limits on calls to runners.
const (
	AskTimeout     = 10 * time.Second // a short query
	CurrentTimeout = 2 * time.Second  // a query that can fall back on the replicated state
	AttachTimeout  = 10 * time.Second
	ReplicaTimeout = 6 * time.Hour // then the copy is retried; received data is kept
	ReplicaRetry   = 10 * time.Second
	MaxConcurrent  = 32 // runners that one maintenance task calls concurrently
)

// Link is one live link and the generated clients that use it.
type Link struct {
	Name    string
	Number  uint32
	TokenID string
	// Certificate that the link was opened with; zero: a token.
	Peer pki.Peer
	Conn *link.ClientConn
	// Remote and instance describe the daemon to a duplicate of it.
	Remote, Instance string
	// APILevel is the runner's options.Level.
	APILevel uint32
	// IsPilot says that the runner belongs to a pool.
	IsPilot bool
	// Checked: the runner supports store checks and bundles.
	Checked atomic.Bool
	// Generation is what Set.Begin returned for this link.
	Generation uint64
	removed    bool // guarded by Set.mu
	// Assigned counts the runner's workspaces, including those being created.
	Assigned atomic.Int32

	Control      rpc.RunnerControlServiceClient
	Executions   rpc.ExecutionServiceClient
	Files        rpc.FileServiceClient
	Environments rpc.EnvironmentServiceClient
	NPU          rpc.NPUServiceClient
	Workspaces   rpc.WorkspaceServiceClient
	Transfers    rpc.TransferControlServiceClient
	Artifacts    rpc.ArtifactControlServiceClient
	Store        rpc.StoreControlServiceClient
	Repair       rpc.RepairControlServiceClient
	Reclaim      rpc.ReclaimControlServiceClient
	Held         rpc.HoldControlServiceClient
	Pilot        rpc.PilotControlServiceClient
	Gangs        rpc.GangControlServiceClient

	Instances     rpc.InstanceServiceClient
	InstanceFiles rpc.InstanceFileServiceClient
	NamedVolumes  rpc.NamedVolumeServiceClient
	Images        rpc.ImageServiceClient
	Builds        rpc.BuildServiceClient
	ImageCopies   rpc.ImageControlServiceClient
	VolumeMoves   rpc.VolumeMoveServiceClient
	InstanceMoves rpc.InstanceControlServiceClient
	ImageSupply   rpc.ImageSupplyServiceClient
	ImageLoans    rpc.ImageLoanServiceClient
	History       rpc.RunnerHistoryServiceClient
	Census        *Census

	// Grant keys that it was told, as one text.
	KeysTold atomic.Pointer[string]
	// Branches of which it was told that they are.
	Fenced sync.Map

	// As the runner last told.
	Running, Queued atomic.Uint32
	told            atomic.Pointer[inventory]
	// Coordinators are the endpoints that the runner was told of.
	Coordinators atomic.Pointer[[]string]
	// Starting counts calls that may start an execution; live what a drain last saw.
	Starting atomic.Int64
	Live     atomic.Uint32
}

// inventory is what a runner has to offer, as it last told. It is not in the
// replicated state: the next leader is told anew.
type inventory struct {
	Devices      []*skerryv1.DeviceCount
	Environments []string
	// Serves are permissions whose calls it serves; none: not known.
	Serves []string
	Room   *skerryv1.HostRoom
	// LaunchProblem is why it cannot start commands.
	LaunchProblem string
	Capacity      *skerryv1.Capacity
	Volumes       []*skerryv1.Volume
	// DamageRevision changes when the runner has news for Damage.Refresh.
	DamageRevision uint64
	// Gangs is nil for a runner that is too old for them.
	Gangs *skerryv1.GangReport
	// OwnDrain is set while the runner drains itself before it exits.
	OwnDrain *skerryv1.RunnerDrain
	// Scheduling is nil for a storage runner, and for one that is too old for visits.
	Scheduling *skerryv1.SchedulingReport
}

// Inventory returns what the runner last reported.
func (l *Link) Inventory() inventory {
	if told := l.told.Load(); told != nil {
		return *told
	}
	return inventory{}
}

// Bounds of an inventory; what is beyond is left out.
const (
	maxDevices      = 16
	maxEnvironments = 256
	maxVolumes      = 1024
	maxServes       = 32
)

// Take keeps what a runner tells of its devices and environments.
func (l *Link) Take(msg *skerryv1.WatchWorkspacesResponse) {
	devices, environments, serves := msg.GetDevices(), msg.GetEnvironments(), msg.GetServes()
	told := &inventory{Serves: serves[:min(len(serves), maxServes)], Room: msg.GetRoom(), LaunchProblem: input.Clip(msg.GetLaunchProblem(), input.MaxLabelText)}
	for _, d := range devices[:min(len(devices), maxDevices)] {
		if len(d.GetKind()) <= input.MaxLabelText {
			told.Devices = append(told.Devices, d)
		}
	}
	for _, e := range environments[:min(len(environments), maxEnvironments)] {
		if len(e) <= input.MaxLabelText {
			told.Environments = append(told.Environments, e)
		}
	}
	told.Capacity, told.Volumes = msg.GetCapacity(), msg.GetVolumes()[:min(len(msg.GetVolumes()), maxVolumes)]
	told.DamageRevision, told.Gangs = msg.GetDamageRevision(), msg.GetGangs()
	told.OwnDrain, told.Scheduling = msg.GetOwnDrain(), msg.GetScheduling()
	l.told.Store(told)
	if report := msg.GetInstances(); report != nil {
		l.Census.Take(report)
	}
}

// New creates the clients for a runner's connection.
func New(name string, number uint32, tokenID string, conn *link.ClientConn) *Link {
	opts := wire.ClientOptions()
	return &Link{
		Name: name, Number: number, TokenID: tokenID, Conn: conn,
		Control:      rpc.NewRunnerControlServiceClient(conn, link.BaseURL, opts...),
		Executions:   rpc.NewExecutionServiceClient(conn, link.BaseURL, opts...),
		Files:        rpc.NewFileServiceClient(conn, link.BaseURL, opts...),
		Environments: rpc.NewEnvironmentServiceClient(conn, link.BaseURL, opts...),
		NPU:          rpc.NewNPUServiceClient(conn, link.BaseURL, opts...),
		Workspaces:   rpc.NewWorkspaceServiceClient(conn, link.BaseURL, opts...),
		Transfers:    rpc.NewTransferControlServiceClient(conn, link.BaseURL, opts...),
		Reclaim:      rpc.NewReclaimControlServiceClient(conn, link.BaseURL, opts...),
		Held:         rpc.NewHoldControlServiceClient(conn, link.BaseURL, opts...),
		Pilot:        rpc.NewPilotControlServiceClient(conn, link.BaseURL, opts...),
		Gangs:        rpc.NewGangControlServiceClient(conn, link.BaseURL, opts...),
		Store:        rpc.NewStoreControlServiceClient(conn, link.BaseURL, opts...),
		Repair:       rpc.NewRepairControlServiceClient(conn, link.BaseURL, opts...),
		Artifacts:    rpc.NewArtifactControlServiceClient(conn, link.BaseURL, opts...),

		Instances:     rpc.NewInstanceServiceClient(conn, link.BaseURL, opts...),
		InstanceFiles: rpc.NewInstanceFileServiceClient(conn, link.BaseURL, opts...),
		Images:        rpc.NewImageServiceClient(conn, link.BaseURL, opts...),
		NamedVolumes:  rpc.NewNamedVolumeServiceClient(conn, link.BaseURL, opts...),
		Builds:        rpc.NewBuildServiceClient(conn, link.BaseURL, opts...),
		ImageCopies:   rpc.NewImageControlServiceClient(conn, link.BaseURL, opts...),
		VolumeMoves:   rpc.NewVolumeMoveServiceClient(conn, link.BaseURL, opts...),
		InstanceMoves: rpc.NewInstanceControlServiceClient(conn, link.BaseURL, opts...),
		ImageLoans:    rpc.NewImageLoanServiceClient(conn, link.BaseURL, opts...),
		ImageSupply:   rpc.NewImageSupplyServiceClient(conn, link.BaseURL, opts...),
		History:       rpc.NewRunnerHistoryServiceClient(conn, link.BaseURL, opts...),
		Census:        &Census{},
	}
}

// Ended reports that a call on l would certainly not reach the runner.
func (l *Link) Ended() bool {
	select {
	case <-l.Conn.Done():
		return true
	default:
		return false
	}
}

// Set holds the live links, at most one a runner. It is the truth about who
// is reachable; the replicated state only follows it.
type Set struct {
	names task.KeyLock // see claim

	mu      sync.RWMutex
	byName  map[string]*Link
	closing bool
	// generation counts the calls of Drop.
	generation uint64
	// byKind has the names in byName, by Link.IsPilot.
	byKind map[bool]map[string]struct{}
	// censuses outlive their links.
	censuses map[string]*Census
	// Pending "did it come back?" timers by runner name.
	grace map[string]*time.Timer
	// Links and timers under way.
	work sync.WaitGroup
}

// NewSet returns an empty Set.
func NewSet() *Set {
	return &Set{byName: make(map[string]*Link), grace: make(map[string]*time.Timer), censuses: map[string]*Census{},
		byKind: map[bool]map[string]struct{}{false: {}, true: {}}}
}

// Get is the live link of a runner, or nil.
func (s *Set) Get(name string) *Link {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.byName[name]
}

// Open is get, but nil for one that has ended and is not forgotten yet.
func (s *Set) Open(name string) *Link {
	if l := s.Get(name); l != nil && !l.Ended() {
		return l
	}
	return nil
}

// Count returns the number of live links.
func (s *Set) Count() int {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.byName)
}

// All lists the live links by name.
func (s *Set) All() []*Link {
	s.mu.RLock()
	defer s.mu.RUnlock()
	out := make([]*Link, 0, len(s.byName))
	for _, l := range s.byName {
		out = append(out, l)
	}
	slices.SortFunc(out, func(a, b *Link) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// Begin counts one link under way, and returns its Generation. It fails if the coordinator is closing.
func (s *Set) Begin() (generation uint64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing {
		return 0, false
	}
	s.work.Add(1)
	return s.generation, true
}

// Add makes l, which has claimed the name, the link of its runner. It refuses a link that began before a Drop.
func (s *Set) Add(l *Link) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing || l.Generation != s.generation {
		return false
	}
	s.byName[l.Name], s.censuses[l.Name] = l, l.Census
	s.byKind[l.IsPilot][l.Name] = struct{}{}
	s.stopGrace(l.Name)
	return true
}

// Remove forgets l unless a newer link has replaced it, and calls down when no
// link of that runner has come within grace.
func (s *Set) Remove(l *Link, grace time.Duration, down func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if current := s.byName[l.Name]; l.removed || current != nil && current != l {
		return
	}
	l.removed = true
	delete(s.byName, l.Name)
	delete(s.byKind[l.IsPilot], l.Name)
	s.startGrace(l.Name, grace, down)
}

// Expect calls down unless a link of name comes within grace.
func (s *Set) Expect(name string, grace time.Duration, down func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.startGrace(name, grace, down)
}

// startGrace needs mu.
func (s *Set) startGrace(name string, grace time.Duration, down func()) {
	if s.closing {
		return
	}
	s.stopGrace(name)
	s.work.Add(1)
	var timer *time.Timer
	timer = time.AfterFunc(grace, func() {
		defer s.work.Done()
		down()
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.grace[name] == timer { // a pilot's name never returns
			delete(s.grace, name)
		}
	})
	s.grace[name] = timer
}

// stopGrace needs mu.
func (s *Set) stopGrace(name string) {
	if timer := s.grace[name]; timer != nil && timer.Stop() {
		s.work.Done()
	}
	delete(s.grace, name)
}

// CutToken ends the links that were opened with a token.
func (s *Set) CutToken(tokenID string) {
	for _, l := range s.All() {
		if l.TokenID == tokenID {
			_ = l.Conn.Close()
		}
	}
}

// CutDenied ends the links that were opened with certificates that are no good
// any more, and those of members whose certificate was not renewed in time.
func (s *Set) CutDenied(view state.Reader, now time.Time) {
	for _, l := range s.All() {
		if l.Peer.Name == "" {
			continue
		}
		holder := view.Holder(l.Peer.Role, l.Peer.Name)
		if holder == nil || state.Denied(holder, timestamppb.New(l.Peer.Issued)) || now.After(holder.GetExpires().AsTime()) {
			_ = l.Conn.Close()
		}
	}
}

// Drop ends all links and forgets who was expected, because a tenure has ended. The links leave the set
// immediately: the next tenure may have a restored state, with which their runners' stores were not compared.
func (s *Set) Drop() {
	s.mu.Lock()
	dropped := s.byName
	s.byName = map[string]*Link{}
	for _, names := range s.byKind {
		clear(names)
	}
	s.generation++
	for name := range s.grace {
		s.stopGrace(name)
	}
	clear(s.censuses)
	s.mu.Unlock()
	for _, l := range dropped {
		_ = l.Conn.Close()
	}
}

// Close ends all links and waits for what they started.
func (s *Set) Close(ctx context.Context) error {
	s.mu.Lock()
	s.closing = true
	s.mu.Unlock()
	s.Drop()
	done := make(chan struct{})
	go func() { s.work.Wait(); close(done) }()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return errors.Join(errors.New("links did not end in time"), ctx.Err())
	}
}

// End undoes a successful Begin.
func (s *Set) End() { s.work.Done() }

// Expected counts the runners that have a grace timer.
func (s *Set) Expected() int {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.grace)
}

// Directory is the read-only view of a Set.
type Directory interface {
	Get(name string) *Link
	Open(name string) *Link
	All() []*Link
	Sample(n int, pilots bool) []string
	Count() int
	Census(name string) *Census
	Hosts(agent string) []string
}

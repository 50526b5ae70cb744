// Package links holds the live connections to runners.
//
// Runners' connection attempts are not limited, even when all of them reconnect together. A refusal
// would come after the TLS handshake, and so would only cause another handshake.
package links

import (
	"sync"
	"sync/atomic"
	"time"

	"skerry.internal/coordinator/internal/base/input"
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
	HomeSpace    rpc.HomeSpaceServiceClient
	HeldJobs     rpc.HeldJobServiceClient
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
		HeldJobs:     rpc.NewHeldJobServiceClient(conn, link.BaseURL, opts...),
		HomeSpace:    rpc.NewHomeSpaceServiceClient(conn, link.BaseURL, opts...),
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

package consensus

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/cluster/diskhealth"
	"skerry.internal/coordinator/state"
	pki "skerry.internal/proto/identity"
)

const (
	// Log entries that one fsync may carry.
	maxBatch      = 256
	snapshotsKept = 2
	lockWait      = time.Second
	// RaftLogFile is the log's name in the data directory.
	RaftLogFile     = "raft.db"
	dataDirMode     = 0o700
	recoveryTimeout = 2 * time.Minute
	// RaftIOTimeout limits each Raft call, and each 256 KiB of a snapshot.
	RaftIOTimeout = 3 * time.Second
	// RaftConns is the number of pooled connections per peer.
	RaftConns = 4
	// How long a stop waits for changes under way, which a stalled disk may hold.
	closeWait = 10 * time.Second
	// Changes of leadership that may wait to be looked at.
	maxChanges = 64
)

// ErrDataDirInUse is documented in package coordinator.
var ErrDataDirInUse = errors.New("data directory is in use by another coordinator")

// incarnationKey is where the stable store has the Member's incarnation.
var incarnationKey = []byte("SkerryIncarnation")

// Node is this process's member of the Raft cluster.
type Node struct {
	Raft      *raft.Raft
	ID        raft.ServerID
	Address   raft.ServerAddress
	Lone      bool
	Store     *raftboltdb.BoltStore
	log       logStore // the entries in store
	snapshots raft.SnapshotStore
	transport interface {
		raft.Transport
		io.Closer
	}
	// stream is below transport; nil: a lone coordinator's is none.
	stream    *raftStream
	addresses addressBook
	gates     replyGates
	state     *state.State
	Diverged  *divergence
	// Replacing is held by a restore by command, and for reading by each change until
	// it is known what became of it: none is of the state before and comes after.
	Replacing sync.RWMutex
	// Membership serializes changes of members.
	Membership   task.KeyLock
	logger       *slog.Logger
	commits      prometheus.Observer
	applyTimeout time.Duration
	clock        func() time.Time
	Stall        *stall
	Disk         *diskhealth.Monitor
	Incarnation  string
	// Leadership gained or lost, in order. Raft waits for each to be taken.
	changes chan bool
	// restart begins a new tenure.
	restart chan struct{}
	// versionChanged wakes GuardVersion.
	versionChanged chan struct{}
	// Removed is closed when this coordinator must stop, for the reason GoneFor.
	Removed chan struct{}
	gone    sync.Once
	GoneFor error

	mu      sync.Mutex
	closing bool
	// Requests that Raft has not answered yet. Raft shuts down only after them,
	// because it drops what is still in its queues without an answer.
	pending sync.WaitGroup
}

// Config configures a Node. coordinator.Raft documents the tuning values.
type Config struct {
	Name, DataDir string
	// Address is where peers reach Listener. It is empty for a lone coordinator.
	Address   string
	Bootstrap bool

	HeartbeatTimeout, ElectionTimeout, SnapshotInterval, ApplyTimeout, StallTimeout time.Duration
	SnapshotThreshold, TrailingLogs                                                 uint64

	Identity *pki.Identity
	Listener net.Listener
	Dial     DialFunc
	Clock    func() time.Time
	// Commits observes the latency of each command, in seconds.
	Commits prometheus.Observer
	// WrapLog lets tests inject disk faults. It may be nil.
	WrapLog func(raft.LogStore) raft.LogStore
}

// Open opens or makes the log in the data directory and starts the node.
func Open(cfg Config, st *state.State, logger *slog.Logger) (*Node, error) {
	path := filepath.Join(cfg.DataDir, RaftLogFile)
	store, err := OpenStore(path)
	if err != nil {
		return nil, err
	}
	n := &Node{ID: raft.ServerID(cfg.Name), Lone: cfg.Address == "", Store: store, log: logStore{store, path}, state: st, Diverged: newDivergence(),
		logger: logger, commits: cfg.Commits, clock: cfg.Clock, restart: make(chan struct{}, 1), Removed: make(chan struct{}),
		applyTimeout: cfg.ApplyTimeout, Stall: newStall(cfg.StallTimeout), Disk: diskhealth.New(cfg.DataDir, logger), changes: make(chan bool, maxChanges)}
	n.Disk.Reserve(path)
	n.openTransport(cfg, RaftLogger(logger), logger)
	if err := n.start(cfg, logger); err != nil {
		return nil, errors.Join(err, n.transport.Close(), store.Close())
	}
	return n, nil
}

// openTransport makes the way to the others, which for a lone coordinator leads
// nowhere.
func (n *Node) openTransport(cfg Config, log hclog.Logger, logger *slog.Logger) {
	if n.Lone {
		n.Address = raft.ServerAddress(cfg.Name)
		_, n.transport = raft.NewInmemTransport(n.Address)
		return
	}
	n.Address = raft.ServerAddress(cfg.Address)
	n.stream = newRaftStream(cfg.Listener, cfg.Identity, cfg.Dial, n.checkDenied, logger)
	stream := advertised{n.stream, n.Address, &n.addresses}
	n.transport = givingTransport{raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		// The library's pipeline can deadlock when a follower rejects an append, as on a
		// full disk. That follower then gets no more entries (hashicorp/raft#612).
		MaxRPCsInFlight: 1,
		Stream:          stream, MaxPool: RaftConns, Timeout: RaftIOTimeout, Logger: log, MsgpackUseNewTimeFormat: true}), n.Stall, &n.gates}
}

func (n *Node) start(cfg Config, logger *slog.Logger) error {
	log := raftLoggerTo(&slogSink{logger, n.lacks})
	files, err := raft.NewFileSnapshotStoreWithLogger(cfg.DataDir, snapshotsKept, log)
	if err != nil {
		return fmt.Errorf("snapshot store: %w", err)
	}
	// The library's name for the directory below.
	dir := filepath.Join(cfg.DataDir, "snapshots")
	n.snapshots = newSteadySnapshots(files, dir)
	if n.Incarnation, err = incarnation(n.Store); err != nil {
		return fmt.Errorf("write to data_dir: %w", err)
	}
	conf := RaftConfig(cfg)
	conf.Logger, conf.NotifyCh = log, n.changes
	if err := n.bootstrap(cfg, conf); err != nil {
		return err
	}
	if err := checkSnapshots(dir, n.snapshots, n.log); err != nil {
		return err
	}
	entries := raft.LogStore(n.log)
	if cfg.WrapLog != nil {
		entries = cfg.WrapLog(entries)
	}
	// The watchdog times each attempt by itself, so a full disk is not reported as a stalled one.
	if entries, err = n.Disk.FinishReplacements(watchedLog{n.Disk.Log(entries), n.Stall}); err != nil {
		return err
	}
	n.versionChanged = make(chan struct{}, 1)
	n.Raft, err = raft.NewRaft(conf, versionedFSM{fsm{n.state, n.Diverged}, n.versionChanged}, entries, n.Disk.Stable(n.Store), n.snapshots, n.transport)
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	if err := n.checkMembership(); err != nil {
		return errors.Join(err, n.Raft.Shutdown().Error())
	}
	return nil
}

// lacks: a leader has an entry in the place that a restored snapshot took here,
// so that it never was the cluster's.
func (n *Node) lacks(index uint64) {
	if list, err := n.snapshots.List(); err == nil && len(list) > 0 && list[0].Index == index {
		n.Diverged.tell()
	}
}

// bootstrap makes the first configuration of a lone coordinator or a new cluster.
func (n *Node) bootstrap(cfg Config, conf *raft.Config) error {
	exists, err := raft.HasExistingState(n.log, n.Store, n.snapshots)
	if err != nil {
		return fmt.Errorf("read raft log: %w", err)
	}
	if exists || (!n.Lone && !cfg.Bootstrap) {
		return nil
	}
	voters := raft.Configuration{Servers: []raft.Server{{ID: n.ID, Address: n.Address}}}
	if err := raft.BootstrapCluster(conf, n.log, n.Store, n.snapshots, n.transport, voters); err != nil {
		return fmt.Errorf("bootstrap cluster: %w", err)
	}
	return nil
}

// checkMembership refuses a data directory that cannot work with this
// configuration, which otherwise would wait for ever for a leader.
func (n *Node) checkMembership() error {
	servers := n.Servers()
	_, own := n.Server(n.ID)
	switch {
	case len(servers) == 0:
		return nil
	case n.Lone && len(servers) > 1:
		return fmt.Errorf("data_dir belongs to a cluster of %d coordinators; set cluster.listen", len(servers))
	case n.Lone && !own:
		return fmt.Errorf("data_dir belongs to coordinator %q; set name to match", servers[0].ID)
	}
	return nil
}

// incarnation is made with the data directory and stays with it.
func incarnation(store *raftboltdb.BoltStore) (string, error) {
	old, err := store.Get(incarnationKey)
	if err == nil && len(old) > 0 {
		// Rewriting it fails a start on a full disk, where Raft would wait.
		return string(old), store.Set(incarnationKey, old)
	}
	if err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return "", err
	}
	var raw [16]byte
	_, _ = rand.Read(raw[:]) // never fails on Linux
	text := hex.EncodeToString(raw[:])
	return text, store.Set(incarnationKey, []byte(text))
}

// RaftConfig returns the Raft library's settings.
func RaftConfig(cfg Config) *raft.Config {
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(cfg.Name)
	conf.HeartbeatTimeout = cfg.HeartbeatTimeout
	conf.ElectionTimeout = cfg.ElectionTimeout
	conf.LeaderLeaseTimeout = cfg.HeartbeatTimeout
	conf.CommitTimeout = min(50*time.Millisecond, cfg.HeartbeatTimeout)
	conf.MaxAppendEntries = maxBatch
	conf.SnapshotInterval = cfg.SnapshotInterval
	conf.SnapshotThreshold = cfg.SnapshotThreshold
	conf.TrailingLogs = cfg.TrailingLogs
	// Who was removed says so and stops in order.
	conf.ShutdownOnRemove = false
	return conf
}

// DiskProblem returns why this member cannot store the log, or "" if it can.
func (n *Node) DiskProblem() string {
	if n.Stall.Stalled.Load() {
		return "disk stalled: a write has exceeded raft.stall_timeout"
	}
	return n.Disk.Problem()
}

// Servers is the latest configuration, whether committed or not.
func (n *Node) Servers() []raft.Server {
	future := n.Raft.GetConfiguration()
	if future.Error() != nil {
		return nil
	}
	return future.Configuration().Servers
}

// Server looks up a member in the latest configuration.
func (n *Node) Server(id raft.ServerID) (raft.Server, bool) {
	for _, s := range n.Servers() {
		if s.ID == id {
			return s, true
		}
	}
	return raft.Server{}, false
}

// begin registers one pending request; false: the node is closing.
func (n *Node) begin() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closing {
		return false
	}
	n.pending.Add(1)
	return true
}

// Wait returns Raft's answer to a request, or the cause of ctx if that ends first.
// The request then stays pending until Raft answers it.
func (n *Node) Wait(ctx context.Context, future raft.Future) error {
	if !n.begin() {
		return raft.ErrRaftShutdown
	}
	done := make(chan error, 1)
	go func() {
		defer n.pending.Done()
		done <- future.Error()
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Close lets pending requests end, stops Raft and closes the log.
func (n *Node) Close() error {
	drained := make(chan struct{})
	go n.drain(drained)
	defer close(drained)
	n.mu.Lock()
	n.closing = true
	n.mu.Unlock()
	ended := make(chan error, 1)
	go func() {
		n.pending.Wait()
		ended <- n.Raft.Shutdown().Error()
	}()
	select {
	case err := <-ended:
		return errors.Join(err, n.transport.Close(), n.Store.Close())
	case <-time.After(closeWait):
		// A disk that does not answer holds Raft. What was acknowledged is on it.
		n.Raft.Shutdown()
		return errors.Join(errors.New("raft did not stop in time"), n.transport.Close())
	}
}

// drain takes what Raft tells, so that it never waits while it stops.
func (n *Node) drain(until <-chan struct{}) {
	for {
		select {
		case <-n.changes:
		case <-until:
			return
		}
	}
}

// advertised is a stream with the address that others dial.
type advertised struct {
	*raftStream
	address raft.ServerAddress
	others  *addressBook
}

// Dial implements raft.StreamLayer.
func (a advertised) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return a.raftStream.Dial(a.others.resolve(address), timeout)
}

// Addr implements net.Listener.
func (a advertised) Addr() net.Addr { return raftAddr(a.address) }

type raftAddr string

// Network implements net.Addr.
func (raftAddr) Network() string { return "tcp" }

// String implements net.Addr.
func (a raftAddr) String() string { return string(a) }

package execution

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/base/gate"
	"skerry.internal/internal/base/netfallback"
	"skerry.internal/internal/telemetry/traceparent"
	"skerry.internal/internal/telemetry/tracing"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/exec/ranks"
	"skerry.internal/runnerd/internal/host/hostmemory"
	"skerry.internal/runnerd/journal"
	"skerry.internal/runnerd/workspace"
	"skerry.internal/sandbox/supervisor"
)

// warmShims is how many supervisors wait for work, some 3 MiB each.
const warmShims = 2

// The pool has a sandbox for each of the workspaces that ran a command most recently.
const (
	poolSize = 16
	poolIdle = 2 * time.Minute
)

// Config of an Engine.
type Config struct {
	// Runner is the name in the records of the executions that run here. It may be empty.
	Runner string
	// Dir has one directory an execution.
	Dir string
	// ShimPath is the supervisor's binary.
	ShimPath string
	// Slots is how many executions run at once.
	Slots int
	// Capacity is what all executions together may reserve. Zero means unlimited.
	Capacity Resources
	// OutputBytes and OutputLines bound the text of each stream in a record.
	OutputBytes, OutputLines int
	// KeepLogs and KeepExecutions bound how long and of how many ended
	// executions the logs are kept.
	KeepLogs       time.Duration
	KeepExecutions int
	// LaunchFailed is called when an execution fails in a way that the host may have
	// caused. It must not block and may be nil.
	LaunchFailed func()
	// StorageOnly refuses every execution that would run here.
	StorageOnly bool
	// SharedCgroup says that executions stay in the daemon's cgroup.
	SharedCgroup bool
	// Pilot says that a scheduler may signal the executions' processes; see CutOff.
	Pilot bool
	// GangLog limits the merged log of a gang.
	GangLog supervisor.LogLimits
	// ReserveAfter is how long a gang waits until it holds some chips while others are busy.
	ReserveAfter time.Duration
	// Now is the clock; nil: time.Now.
	Now func() time.Time
	// Step is told of each step after which the daemon may crash. It is for tests,
	// which crash there; nil: nobody is.
	Step func(step string)
}

// Engine runs the executions of one runner. Its exported fields do everything else with them.
type Engine struct {
	Queries     *Queries
	Logs        *Logs
	Interaction *Interaction
	Held        *HeldRecords
	Retention   *Retention
	Instances   *InstanceWork
	Gangs       *Gangs
	// Runtime is shared with the runner's instances.
	Runtime live.Runtime

	cfg        Config
	journal    *journal.Journal
	workspaces *workspace.Manager
	launcher   Launcher
	log        *slog.Logger
	metrics    *metrics
	tracer     *tracing.Tracer // nil: tracing is off
	slots      *live.Slots
	// settling limits the recovery commits in flight.
	settling chan struct{}
	pool     *supervisor.Pool
	live     *live.Set
	held     <-chan struct{} // see HoldRecovered

	// ctx ends with Close; waiting stops then, executions go on.
	ctx  context.Context //nolint:containedctx // lifetime of the goroutines below
	stop context.CancelFunc
	wg   sync.WaitGroup
	// callers is entered by each call that adds to wg after the recovery, so that none does while
	// Close waits for wg. The engine's own goroutines need not enter it.
	callers gate.Gate
}

// New makes an engine that has recovered nothing yet.
func New(cfg Config, j *journal.Journal, workspaces *workspace.Manager, launcher Launcher, log *slog.Logger, reg prometheus.Registerer) (*Engine, error) {
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, err
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	warm := warmShims
	if cfg.StorageOnly {
		warm = 0
	}
	e := &Engine{cfg: cfg, journal: j, workspaces: workspaces, launcher: launcher, log: log,
		slots: live.NewSlots(cfg.Slots, cfg.Capacity), settling: make(chan struct{}, cfg.Slots), live: live.NewSet(cfg.StorageOnly)}
	e.ctx, e.stop = context.WithCancel(context.Background())
	e.Runtime = live.Runtime{Open: e.ctx, Executions: e.live, IDs: &live.IDSource{Now: cfg.Now}, Shims: supervisor.NewLauncher(cfg.ShimPath, warm), Workspaces: workspaces}
	if cfg.SharedCgroup {
		e.Runtime.Kills = hostmemory.NewKills(hostmemory.FindAllocation(), filepath.Join(filepath.Dir(cfg.Dir), "memory-kills.json"))
		e.wg.Go(func() { e.Runtime.Kills.Watch(e.ctx) })
	}
	e.pool = supervisor.NewPool(e.Runtime.Shims, cfg.Dir, poolSize, poolIdle)
	waitingFor := func(x *live.Execution) string { return cmp.Or(e.launcher.WaitingFor(x.ID), e.slots.WaitingFor(x)) }
	e.Logs = &Logs{root: cfg.Dir, maxBytes: cfg.OutputBytes, maxLines: cfg.OutputLines, live: e.live, log: log, open: e.ctx}
	e.Queries = &Queries{runner: cfg.Runner, journal: j, live: e.live, logs: e.Logs, waitingFor: waitingFor, now: cfg.Now, open: e.ctx}
	e.Interaction = &Interaction{live: e.live, queries: e.Queries, open: e.ctx}
	e.Held = &HeldRecords{journal: j, live: e.live, logs: e.Logs, ids: e.Runtime.IDs, now: cfg.Now}
	e.Retention = &Retention{root: cfg.Dir, keepFor: cfg.KeepLogs, keepMost: cfg.KeepExecutions, ids: e.Runtime.IDs, journal: j, queries: e.Queries, log: log, now: cfg.Now, open: e.ctx}
	e.Instances = &InstanceWork{Instances: noInstances{}, runtime: &e.Runtime}
	e.Queries.instances = e.Instances
	e.Gangs = ranks.New(ranks.Config{Runtime: e.Runtime, Dir: cfg.Dir, Journal: j, Launcher: launcher, LogLimits: cfg.GangLog, ReserveAfter: cfg.ReserveAfter,
		ReadLog: e.Logs.Read, WaitingFor: waitingFor, Go: e.wg.Go, Log: log}, reg)
	e.metrics = newMetrics(reg, e)
	return e, nil
}

// Stop refuses new executions and ends every wait for one. Running ones go on
// under their supervisors and are found again by Recover.
func (e *Engine) Stop() {
	e.live.Close()
	e.stop()
}

// Close is Stop and waits for the engine's goroutines.
func (e *Engine) Close() {
	e.Stop()
	e.callers.Close()
	e.wg.Wait()
	e.pool.Close()
	e.Runtime.Shims.Close()
}

// Submit accepts an execution: when it returns, the execution is durable and
// will run once, whatever happens to the caller. req identifies the request for
// idempotency. A repeated idempotency key gives the first execution. w may be nil
// for a command in an instance.
func (e *Engine) Submit(ctx context.Context, w *workspace.Workspace, record *skerryv1.Execution, l Launch, req proto.Message) (string, error) {
	hash, err := requestHash(req)
	if err != nil {
		return "", err
	}
	accept := e.journal.Accept
	if record.Id != "" { // this runner may hold it, and then knows its key
		accept = e.journal.AcceptHeld
	} else if first, err := e.Queries.known(ctx, record, hash); err != nil || first != "" {
		return first, err
	}
	if record.Id != "" && e.live.Find(record.Id) != nil {
		return record.Id, nil
	}
	if err := e.Runtime.Disk.Refusal(); err != nil {
		return "", err
	}
	if err := e.Runtime.AdmitWrites(ctx, w, record.Agent); err != nil && (!l.Cleanup || w != nil && w.Writable() != nil) {
		return "", err
	}
	l.Trace = traceparent.Of(ctx)
	launch, err := json.Marshal(l)
	if err != nil {
		return "", fmt.Errorf("accept execution: %w", err)
	}
	if !e.callers.Enter() {
		return "", live.ShuttingDown()
	}
	defer e.callers.Leave()
	x, err := e.live.Accept(func() *live.Execution { return e.accepted(w, record, l) })
	if err != nil {
		return "", err
	}
	first, err := accept(context.WithoutCancel(ctx), journal.Accepted{Record: record, KeyHash: hash, Launch: launch})
	if err != nil || first != "" {
		x.Plan.Gate.Close()
		e.live.Remove(x.ID)
		return first, keyError(err)
	}
	e.step("accepted")
	e.wg.Go(func() { e.run(x) })
	return x.ID, nil
}

func keyError(err error) error {
	if !errors.Is(err, journal.ErrKeyReused) {
		return err
	}
	p := problem.New(connect.CodeAlreadyExists, problem.IdempotencyMismatch, "use a new key for a new request",
		"was already used with a different request").Because(err)
	p.Field = "idempotencyKey"
	return p
}

func requestHash(req proto.Message) ([]byte, error) {
	b, err := proto.MarshalOptions{Deterministic: true}.Marshal(req)
	if err != nil {
		return nil, fmt.Errorf("accept execution: %w", err)
	}
	sum := sha256.Sum256(b)
	return sum[:], nil
}

// HostNetworkTier ends the tier of an execution that has the host's network.
const HostNetworkTier = "+host-network"

// accepted completes the record of a new execution.
func (e *Engine) accepted(w *workspace.Workspace, record *skerryv1.Execution, l Launch) *live.Execution {
	at := e.cfg.Now()
	if id, err := ids.Parse(ids.Execution, record.Id); err == nil { // a storage runner accepted it
		at = id.Time()
	} else {
		record.Id = e.NewID(ids.Execution)
	}
	record.State, record.Times = skerryv1.StateQueued, &skerryv1.Times{Accepted: timestamppb.New(at)}
	record.Emulated = emulatedAtAcceptance(l)
	record.Tier, record.Backend = netfallback.Tier(e.launcher.Tier(), l.HostNetwork), e.launcher.Backend()
	if w != nil {
		record.Workspace, record.Epoch = w.ID, w.Epoch()
	}
	x := e.newExecution(w, record, l)
	record.Pid = x.Plan.PID
	return x
}

func (e *Engine) step(step string) {
	if e.cfg.Step != nil {
		e.cfg.Step(step)
	}
}

// SetStrictSlots makes Config.Slots a hard limit, even if one family holds them all.
func (e *Engine) SetStrictSlots(strict bool) { e.slots.SetStrict(strict) }

// Capacity returns what executions can reserve, and the part that none has requested.
func (e *Engine) Capacity() (total, free Resources) { return e.cfg.Capacity, e.slots.Unclaimed() }

// Stopped tells whether the engine was stopped: executions that have not ended
// are left to the next one.
func (e *Engine) Stopped() bool { return e.ctx.Err() != nil }

// Done is closed when the engine stops.
func (e *Engine) Done() <-chan struct{} { return e.ctx.Done() }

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
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/traceparent"
	"skerry.internal/internal/tracing"
	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/allocation"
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

func (c Config) step(step string) {
	if c.Step != nil {
		c.Step(step)
	}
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

	cfg        Config
	journal    *journal.Journal
	workspaces *workspace.Manager
	launcher   Launcher
	log        *slog.Logger
	metrics    *metrics
	tracer     *tracing.Tracer // nil: tracing is off
	slots      slots
	// settling limits the recovery commits in flight.
	settling chan struct{}
	shims    *supervisor.Launcher
	pool     *supervisor.Pool
	live     *liveSet
	ids      *idSource
	oom      oomCounter
	held     <-chan struct{} // see HoldRecovered

	// ctx ends with Close; waiting stops then, executions go on.
	ctx  context.Context //nolint:containedctx // lifetime of the goroutines below
	stop context.CancelFunc
	wg   sync.WaitGroup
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
		slots: newSlots(cfg), settling: make(chan struct{}, cfg.Slots), shims: supervisor.NewLauncher(cfg.ShimPath, warm),
		live: &liveSet{byID: map[string]*live{}, storageOnly: cfg.StorageOnly}, ids: &idSource{now: cfg.Now}}
	if cfg.SharedCgroup {
		own, _ := os.ReadFile("/proc/self/cgroup") // without it, there is no counter
		e.oom = findOOMCounter(own, "/sys/fs/cgroup")
	}
	e.pool = supervisor.NewPool(e.shims, cfg.Dir, poolSize, poolIdle)
	e.ctx, e.stop = context.WithCancel(context.Background())
	waitingFor := func(x *live) string { return cmp.Or(e.launcher.WaitingFor(x.record.Id), e.slots.waitingFor(x)) }
	e.Logs = &Logs{root: cfg.Dir, maxBytes: cfg.OutputBytes, maxLines: cfg.OutputLines, live: e.live, log: log, open: e.ctx}
	e.Queries = &Queries{journal: j, live: e.live, logs: e.Logs, waitingFor: waitingFor, now: cfg.Now, open: e.ctx}
	e.Interaction = &Interaction{live: e.live, queries: e.Queries, open: e.ctx}
	e.Held = &HeldRecords{journal: j, live: e.live, logs: e.Logs, ids: e.ids, now: cfg.Now}
	e.Retention = &Retention{root: cfg.Dir, keepFor: cfg.KeepLogs, keepMost: cfg.KeepExecutions, journal: j, queries: e.Queries, log: log, now: cfg.Now, open: e.ctx}
	e.Instances = &InstanceWork{Instances: noInstances{}, live: e.live, shims: e.shims, interaction: e.Interaction, workspaces: workspaces, cancel: e.cancelEach}
	e.Queries.instances = e.Instances
	e.metrics, e.Gangs = newMetrics(reg, e), newGangs(e, reg)
	return e, nil
}

// Stop refuses new executions and ends every wait for one. Running ones go on
// under their supervisors and are found again by Recover.
func (e *Engine) Stop() {
	e.live.mu.Lock()
	e.live.closed = true
	e.live.mu.Unlock()
	e.stop()
}

// Close is Stop and waits for the engine's goroutines.
func (e *Engine) Close() {
	e.Stop()
	e.wg.Wait()
	e.pool.Close()
	e.shims.Close()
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
	if first, err := e.Queries.known(ctx, record, hash); err != nil || first != "" {
		return first, err
	}
	if err := admit(ctx, e.workspaces, w, record.Agent); err != nil && (!l.Cleanup || w != nil && w.Writable() != nil) {
		return "", err
	}
	l.Trace = traceparent.Of(ctx)
	launch, err := json.Marshal(l)
	if err != nil {
		return "", fmt.Errorf("accept execution: %w", err)
	}
	x, err := e.enqueue(w, record, l)
	if err != nil {
		return "", err
	}
	first, err := e.journal.Accept(context.WithoutCancel(ctx), journal.Accepted{Record: x.record, KeyHash: hash, Launch: launch})
	if err != nil || first != "" {
		x.ticket.Release()
		e.live.remove(x.record.Id)
		return first, keyError(err)
	}
	e.cfg.step("accepted")
	e.wg.Go(func() { e.run(x, nil) })
	return x.record.Id, nil
}

func admit(ctx context.Context, workspaces *workspace.Manager, w *workspace.Workspace, agent string) error {
	if w == nil {
		return workspaces.Admit(ctx, agent)
	}
	return w.Admit(ctx)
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

// refusal says why nothing new is accepted. The caller holds mu.
func (s *liveSet) refusal() error {
	switch {
	case s.closed:
		return shuttingDown()
	case s.cutOff != nil:
		return allocation.Refusal()
	case s.storageOnly:
		return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "use another runner", "a storage runner executes nothing")
	}
	return nil
}

// enqueue gives the execution its id and its place. Both in one step, so that
// ids sort as the queue does, which is how Recover rebuilds the queue.
func (e *Engine) enqueue(w *workspace.Workspace, record *skerryv1.Execution, l Launch) (*live, error) {
	e.live.mu.Lock()
	defer e.live.mu.Unlock()
	accepted := e.cfg.Now()
	if err := e.live.refusal(); err != nil {
		return nil, err
	}
	switch id, err := ids.Parse(ids.Execution, record.Id); {
	case err != nil:
		record.Id = e.ids.next(ids.Execution)
	case e.live.byID[record.Id] != nil:
		return nil, fmt.Errorf("execution %s was sent twice", record.Id)
	default: // a storage runner accepted it
		accepted = id.Time()
	}
	ticket, err := enqueueIn(w, record.Id, l, false)
	if err != nil {
		return nil, err
	}
	record.State, record.Pid = skerryv1.StateQueued, l.standInPID(record.Id)
	record.Tier, record.Backend = l.tier(e.launcher.Tier()), e.launcher.Backend()
	if w != nil {
		record.Workspace, record.Epoch = w.ID, w.Epoch()
	}
	record.Times = &skerryv1.Times{Accepted: timestamppb.New(accepted)}
	x := newLive(w, ticket, record, l)
	e.live.byID[record.Id] = x
	return x, nil
}

// Stopped tells whether the engine was stopped: executions that have not ended
// are left to the next one.
func (e *Engine) Stopped() bool { return e.ctx.Err() != nil }

// Done is closed when the engine stops.
func (e *Engine) Done() <-chan struct{} { return e.ctx.Done() }

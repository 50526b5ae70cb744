package slurm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"os"
	"time"

	"skerry.internal/client"
	"skerry.internal/internal/format/slurm"
	"skerry.internal/internal/linux/hostbind"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Scheduler is a batch system. An error should be a *slurm.Error, which has a reason.
type Scheduler interface {
	// Submit queues the script at a path, and returns the job's id.
	Submit(ctx context.Context, script string) (string, error)
	// Jobs lists the user's jobs, including those that ended recently.
	Jobs(ctx context.Context) ([]slurm.Job, error)
	Cancel(ctx context.Context, id string) error
}

// Provisioner manages the pools of one configuration.
type Provisioner struct {
	cfg       Config
	api       skerryv1connect.PoolServiceClient
	scheduler Scheduler
	log       *slog.Logger
	// id survives a restart, so the coordinator does not take that for a second provisioner.
	id string
}

var errRoot = errors.New("pilots do not run as root; run this command as the ordinary user who is to own the Slurm jobs")

// New returns a provisioner for a configuration from Load that has coordinators.
func New(cfg Config, api skerryv1connect.PoolServiceClient, scheduler Scheduler, log *slog.Logger) *Provisioner {
	host, _ := os.Hostname()
	return &Provisioner{cfg: cfg, api: api, scheduler: scheduler, log: log, id: host + ":" + cfg.StateDir}
}

// Run manages the pools until ctx ends. Their pilots continue afterwards. It fails
// only as root, or if the coordinator refuses a pool from the start.
func (p *Provisioner) Run(ctx context.Context) error {
	if os.Geteuid() == 0 {
		return errRoot
	}
	unlock, err := lockDir(p.cfg.StateDir)
	if err != nil {
		return fmt.Errorf("state_dir: %w", err)
	}
	defer unlock()
	hostbind.Register(p.log, p.cfg.StateDir)
	if u, err := url.Parse(p.cfg.Coordinators[0]); err == nil && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()) {
		p.log.Warn("pilots on other nodes cannot reach a loopback address; set coordinators in the configuration", "coordinator", u)
	}
	p.warnOfOpenPools()
	pools := p.managers()
	for {
		jobs, listErr := p.scheduler.Jobs(ctx)
		next := time.Now().Add(p.cfg.Interval.D())
		for _, m := range pools {
			switch err := m.step(ctx, jobs, listErr); {
			case err == nil || ctx.Err() != nil:
			case m.pool == nil && !client.Temporary(err):
				return fmt.Errorf("pool %s: %w", m.cfg.name, err)
			default:
				m.log.Warn("pool not updated", "error", err)
			}
		}
		if !awaitStep(ctx, pools, next) {
			return nil
		}
	}
}

func (p *Provisioner) managers() (pools []*manager) {
	for _, name := range p.cfg.Names() {
		pools = append(pools, p.newManager(name))
	}
	return pools
}

// Prepare records the pilots of a job for submission by hand, and returns its name and script.
func (p *Provisioner) Prepare(ctx context.Context, pool string, nodes uint32) (pilot, script string, err error) {
	if os.Geteuid() == 0 {
		return "", "", errRoot
	}
	p.warnOfOpenPools()
	m := p.newManager(pool)
	update := &skerryv1.UpdatePoolRequest{Spec: m.cfg.spec(), Provisioner: p.id}
	if _, err := p.update(ctx, update); err != nil && problem.Of(err).GetReason() != problem.AlreadyExists {
		return "", "", err
	}
	pilots, err := m.create(ctx, nodes)
	if err != nil {
		return "", "", err
	}
	return pilots[0], p.cfg.Script(pool, pilots[0], pilots[1:]...), nil
}

func problemOf(err error) *skerryv1.PoolProblem {
	if e, ok := errors.AsType[*slurm.Error](err); ok {
		return &skerryv1.PoolProblem{Reason: e.Reason, Message: e.Message}
	}
	return &skerryv1.PoolProblem{Reason: slurm.SchedulerError, Message: err.Error()}
}

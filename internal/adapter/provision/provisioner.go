package provision

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// Config describes a provisioner.
type Config struct {
	// ID must survive a restart, or the coordinator takes that for a second provisioner.
	ID string
	// Interval is the time between two lists of jobs, and RequestTimeout the limit of one request to the scheduler.
	Interval, RequestTimeout time.Duration
	Pools                    []Pool
}

// Pool is one pool of a provisioner.
type Pool struct {
	Name string
	Keys Keys
	// Spec returns what its pilots currently offer.
	Spec func() *skerryv1.PoolSpec
}

// Provisioner manages the pools of one configuration.
type Provisioner struct {
	cfg  Config
	api  skerryv1connect.PoolServiceClient
	site Site
	log  *slog.Logger
}

// New returns a provisioner for pools whose keys are complete.
func New(cfg Config, api skerryv1connect.PoolServiceClient, site Site, log *slog.Logger) *Provisioner {
	return &Provisioner{cfg: cfg, api: api, site: site, log: log}
}

// Run manages the pools until ctx ends. Their pilots continue afterwards. It fails
// only if the coordinator refuses a pool from the start.
func (p *Provisioner) Run(ctx context.Context) error {
	pools := p.managers()
	for {
		jobs, listErr := p.site.Jobs(ctx)
		next := time.Now().Add(p.cfg.Interval)
		for _, m := range pools {
			switch err := m.step(ctx, jobs, listErr); {
			case err == nil || ctx.Err() != nil:
			case m.pool == nil && !client.Temporary(err):
				return fmt.Errorf("pool %s: %w", m.cfg.Name, err)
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
	for _, pool := range p.cfg.Pools {
		pools = append(pools, p.newManager(pool))
	}
	return pools
}

// Record records the pilots of a job that the caller submits. They end if prepare fails.
func (p *Provisioner) Record(ctx context.Context, pool Pool, nodes uint32, prepare func([]Pilot) error) error {
	update := &skerryv1.UpdatePoolRequest{Spec: pool.Spec(), Provisioner: p.cfg.ID}
	if _, err := p.update(ctx, update); err != nil && problem.Of(err).GetReason() != problem.AlreadyExists {
		return err
	}
	m := p.newManager(pool)
	pilots, err := m.create(ctx, nodes)
	if err != nil {
		return err
	}
	if err := prepare(pilots); err != nil {
		return errors.Join(err, m.end(ctx, pilots[0].Name, true, problemOf(err)))
	}
	return nil
}

// update sends no projects to an older coordinator, which would store the pool and let everybody use it.
func (p *Provisioner) update(ctx context.Context, req *skerryv1.UpdatePoolRequest) (*connect.Response[skerryv1.UpdatePoolResponse], error) {
	if len(req.Spec.GetProjects()) > 0 {
		res, err := p.api.ListPools(ctx, connect.NewRequest(&skerryv1.ListPoolsRequest{}))
		if err != nil {
			return nil, err
		}
		if !res.Msg.GetEnforcesProjects() {
			e := problem.New(connect.CodeFailedPrecondition, problem.UpgradePending, "upgrade all coordinators first (skerry cluster members)", "a coordinator is too old to enforce it")
			e.Field = "pools." + req.Spec.GetName() + ".projects"
			return nil, e
		}
	}
	req.MayClearProjects = true
	return p.api.UpdatePool(ctx, connect.NewRequest(req))
}

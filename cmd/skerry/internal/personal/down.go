package personal

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	provisioner "skerry.internal/internal/adapter/slurm"
	"skerry.internal/internal/base/dirlock"
	"skerry.internal/internal/base/endpoint"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/format/slurm"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	drainReason = "skerry down"
	forcedWait  = 15 * time.Second
)

// Down cancels the cluster's work, waits until its data is handed over and its jobs have ended,
// and stops the daemons. With force it cancels the jobs first, and waits only for forcedWait.
func (c *Cluster) Down(ctx context.Context, force bool) error {
	if _, err := c.Processes(); err != nil {
		return err
	}
	unlock, err := c.lock()
	if err != nil {
		return err
	}
	defer unlock()
	wake(c)
	if err := c.endAbandoned(ctx); err != nil {
		return err
	}
	err = c.checkHost()
	if other, ok := errors.AsType[*ElsewhereError](err); ok && other.owner == nil && force {
		c.notef("commands on %s were not stopped; make sure that none runs there before you run skerry up on another host", other.Host)
		return c.stopAll(ctx)
	} else if err != nil {
		return err
	}
	if err := c.stop(ctx, c.provisioner()); err != nil {
		return err
	}
	if force {
		err := c.cancelJobs(ctx)
		brief, cancel := context.WithTimeout(ctx, forcedWait)
		defer cancel()
		lost, cause := c.endWork(brief)
		if cause = errors.Join(lossOf(lost), cause); cause != nil {
			c.notef("not all work has ended and been saved: %s", display.Message(cause))
		}
		return errors.Join(err, c.stopAll(ctx))
	}
	lost, err := c.endWork(ctx)
	if err != nil {
		if len(lost) > 0 {
			c.notef("%v", lossOf(lost))
		}
		return fmt.Errorf("the cluster is not down: %s; repeat skerry down, or add --force to give up what is not handed over", display.Message(err))
	}
	return errors.Join(c.stopAll(ctx), lossOf(lost))
}

func lossOf(pilots []string) error {
	if len(pilots) == 0 {
		return nil
	}
	return fmt.Errorf("%s ended without a handover, so workspaces have only their last copied snapshot; "+
		"see docs/operate/slurm.md#recover-files-after-a-failed-handover", strings.Join(pilots, ", "))
}

func (c *Cluster) activeJobs(ctx context.Context) ([]slurm.Job, error) {
	return provisioner.ActiveJobs(ctx, scheduler(), c.path(poolsDir))
}

// endWork first starts the daemons that were killed, because the work outlives them.
func (c *Cluster) endWork(ctx context.Context) (lost []string, _ error) {
	jobs, err := c.activeJobs(ctx)
	if err != nil || len(jobs) == 0 && !c.has(endpoint.MembersFile) {
		return nil, err
	}
	api, err := c.connect(ctx)
	if err == nil && !c.runs(c.runner()) {
		api.Close()
		api = nil
	}
	if api == nil {
		if api, err = c.bringUp(ctx, Options{}); err != nil {
			return nil, err
		}
	}
	defer api.Close()
	if !c.state.Slurm {
		_, err := c.drain(ctx, api)
		return nil, err
	}
	if c.has(poolsFile) {
		cfg, err := provisioner.Load(c.path(poolsFile))
		if err == nil {
			lost, err = c.shutDown(ctx, provisioner.New(cfg, poolService(api), scheduler(), c.logger()))
		}
		if err != nil {
			return lost, err
		}
	}
	if jobs, err = c.activeJobs(ctx); len(jobs) > 0 {
		err = fmt.Errorf("the pool of job %s is not in %s", jobs[0].ID, c.path(poolsFile))
	}
	return lost, err
}

func (c *Cluster) shutDown(ctx context.Context, p *provisioner.Provisioner) (lost []string, _ error) {
	next, advice := time.Now().Add(3*time.Second), ""
	return p.Shutdown(ctx, func(names []string) {
		if time.Now().After(next) {
			if space := SpaceOf(c); space != nil && space.Problem != "" {
				advice = "; " + strings.TrimSuffix(space.Problem, ", or "+moveRemedy)
			}
			c.notef("waiting for the handover and the end of %s%s", display.Clip(strings.Join(names, ", "), 200), advice)
			advice = "; a full disk delays that, and the coordinator's log in " + c.path(logsDir) + " has the cause"
			next = time.Now().Add(time.Minute)
		}
	})
}

// drain ends the commands and instances of a cluster without Slurm, which would outlive its runner.
func (c *Cluster) drain(ctx context.Context, api *client.Client) (cancelled uint32, _ error) {
	req := &skerryv1.DrainRunnerRequest{Runner: c.runner().name, Reason: drainReason, DeadlineS: new(uint32(0))}
	if _, err := api.Runners.DrainRunner(ctx, connect.NewRequest(req)); err != nil {
		return 0, err
	}
	for pause.For(ctx, pollEvery) {
		r, err := c.ownRunner(ctx, api)
		if err == nil && r.GetState() != skerryv1.RunnerUp {
			err = errors.New("its runner is not connected")
		}
		if err != nil || r.GetDrain().GetEnded() != nil {
			return r.GetDrain().GetCancelled(), err
		}
	}
	return 0, ctx.Err()
}

func (c *Cluster) cancelJobs(ctx context.Context) error {
	jobs, err := c.activeJobs(ctx)
	for _, job := range jobs {
		err = errors.Join(err, scheduler().Cancel(ctx, job.ID))
	}
	if err != nil {
		return fmt.Errorf("jobs may be left: %w; repeat the command when Slurm responds", err)
	}
	return nil
}

func (c *Cluster) stopAll(ctx context.Context) error {
	for _, d := range []daemon{c.provisioner(), c.runner(), c.coordinator()} {
		if err := c.stop(ctx, d); err != nil {
			return err
		}
		if c.has(d.data) { // at a quota, a daemon can hold its lock without having recorded its id
			lock, err := dirlock.Acquire(c.path(d.data))
			if err := errors.Join(err, lock.Close()); err != nil {
				return err
			}
		}
	}
	return errors.Join(os.RemoveAll(c.path(endpoint.MembersFile)), os.RemoveAll(c.path(pinnedDir)))
}

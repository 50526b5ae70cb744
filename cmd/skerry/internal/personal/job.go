package personal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	provisioner "skerry.internal/internal/adapter/slurm"
	"skerry.internal/internal/base/endpoint"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/format/slurm"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// RunInJob starts the cluster on the nodes of the caller's Slurm job, calls work with the environment
// for its clients, and takes the cluster down again. It returns ErrInUse if the cluster already runs.
// Any other error is the cluster's, and may have affected the work.
func (c *Cluster) RunInJob(ctx context.Context, o Options, work func(environ []string)) (err error) {
	job, err := scheduler().OwnJob(ctx)
	if errors.Is(err, slurm.ErrNoJob) {
		return errors.New("a command needs an allocation; run this line in sbatch or salloc, or leave the command out to start the cluster in the background")
	} else if err != nil {
		return err
	}
	if err := checkJob(o, job); err != nil {
		return err
	}
	unlock, err := c.lock()
	if err != nil {
		return err
	}
	defer unlock()
	jobs, err := c.activeJobs(ctx)
	if err != nil {
		return err
	}
	if len(jobs) > 0 || slices.ContainsFunc([]daemon{c.coordinator(), c.runner(), c.provisioner()}, c.runs) {
		return fmt.Errorf("%w; stop it with skerry down, or use another --dir", ErrInUse)
	}
	c.inJob, o.Slurm = true, true
	defer func() { err = errors.Join(err, c.stopAll(context.WithoutCancel(ctx))) }()
	api, err := c.bringUp(ctx, o)
	if err != nil {
		return err
	}
	defer api.Close()
	cfg, err := c.jobPool(o, job)
	if err != nil {
		return err
	}
	return c.withPilots(ctx, api, cfg, job, func() {
		overrides := lazyre.New(`^SKERRY_(ENDPOINT|TOKEN|CA_FILE)=`)
		work(append(slices.DeleteFunc(os.Environ(), overrides.MatchString), "SKERRY_CONTEXT="+c.AdminContext()))
	})
}

func checkJob(o Options, job slurm.Shape) error {
	for _, flag := range PoolFlags {
		if _, given := o.PoolKeys[flag.Key]; given && flag.Key != "gres" {
			return fmt.Errorf("--%s: with a command, the cluster uses the job that it runs in; request that from sbatch or salloc instead", flag.Name)
		}
	}
	if left := time.Until(job.End); left <= time.Minute {
		return fmt.Errorf("job %d has only %v left; request at least 2 minutes", job.Job, left.Round(time.Second))
	}
	return nil
}

// jobPool writes jobFile. Its pool takes the name and the node settings of the one in poolsFile,
// because a stopped instance resumes in the pool that it ran in.
func (c *Cluster) jobPool(o Options, job slurm.Shape) (cfg provisioner.Config, _ error) {
	pools, err := c.draft(poolsFile)
	if err != nil {
		return cfg, err
	}
	name, err := poolName(o, pools.Pools)
	if err != nil {
		return cfg, err
	}
	pool := keys{"runnerd_config": runnerFile, "gres": job.GRES, "cpus": job.CPUs, "memory": fmt.Sprint(job.Mebibytes, "MiB"),
		"time_limit": shortTime(min(time.Until(job.End)+time.Minute, 364*24*time.Hour)), "max": job.Nodes, "max_nodes": job.Nodes, "idle_timeout": "8760h"}
	for _, key := range []string{"scratch", "setup", "labels", "volumes", "runnerd", "runnerd_config", "projects"} {
		if value, ok := pools.Pools[name][key]; ok {
			pool[key] = value
		}
	}
	d := &draft{name: jobFile, changes: merge(ofPool(name, merge(pool, o.PoolKeys)),
		keys{"state_dir": c.path(poolsDir), "interval": "500ms", "coordinators": endpoint.Listed(c.path(endpoint.MembersFile))})}
	if err := c.check(d, func(file string) (err error) { cfg, err = loadPool(file, name); return err }); err != nil {
		return cfg, err
	}
	return cfg, c.write(jobFile, d.text)
}

// withPilots calls work while the job's pilots are up.
func (c *Cluster) withPilots(ctx context.Context, api *client.Client, cfg provisioner.Config, job slurm.Shape, work func()) error {
	name, lasting := cfg.Names()[0], context.WithoutCancel(ctx)
	p := provisioner.New(cfg, poolService(api), scheduler(), slog.New(slog.DiscardHandler))
	lost, err := c.shutDown(ctx, p) // the pilots of an earlier job that was killed
	if err != nil {
		return err
	} else if len(lost) > 0 {
		c.notef("an earlier job ended without a handover, so workspaces continue from their last copied snapshot")
	}
	step, err := p.StartStep(ctx, name, job, environ())
	if err != nil {
		return err
	}
	managing, stop := context.WithCancel(lasting)
	defer stop()
	ended, up := make(chan error, 1), make(chan struct{})
	go func() { ended <- watchStep(managing, api, p, name, step.Name(), up) }()
	select {
	case <-up:
		work()
		stop()
		err = <-ended
	case <-ctx.Done():
		stop()
		err = cmp.Or(<-ended, ctx.Err())
	case err = <-ended:
	}
	lost, downErr := c.shutDown(lasting, p)
	if downErr == nil && !c.has(poolsFile) { // nothing could serve it
		downErr = deletePool(lasting, api, name)
	}
	return errors.Join(err, downErr, lossOf(lost))
}

// watchStep runs the provisioner until ctx ends, and closes up when all pilots are up. If they
// end meanwhile, it says why. It then deletes the pool, so that work fails instead of waiting.
func watchStep(ctx context.Context, api *client.Client, p *provisioner.Provisioner, pool, step string, up chan<- struct{}) (ended error) {
	running, stop := context.WithCancel(ctx)
	defer stop()
	result := make(chan error, 1)
	go func() { result <- p.Run(running); stop() }()
	for wait, more := pollEvery, true; more; {
		more = pause.For(running, wait)
		pools, err := listPools(context.WithoutCancel(ctx), api)
		if err != nil {
			continue // the shutdown reports an error that lasts
		}
		live, ready, why := stepState(pools, step)
		if why != nil {
			ended = fmt.Errorf("the job's pilots ended early (%s): %s", why.Reason, why.Message)
		}
		if live == 0 {
			stop()
			return cmp.Or(ended, <-result, deletePool(ctx, api, pool), errors.New("the job's pilots ended early"))
		}
		if ready == live && up != nil && ended == nil {
			close(up)
			up, wait = nil, time.Second
		}
	}
	return cmp.Or(ended, <-result)
}

// stepState counts a step's pilots, and returns why one of them ended.
func stepState(pools []*skerryv1.Pool, step string) (live, ready int, why *skerryv1.PoolProblem) {
	for _, pool := range pools {
		for _, p := range slices.Concat(pool.Pilots, pool.Ended) {
			if cmp.Or(p.Group, p.Name) != step {
				continue
			}
			if why = cmp.Or(p.End, why); p.Ended == nil {
				live++
			}
			if p.State == skerryv1.PilotUp {
				ready++
			}
		}
	}
	return live, ready, why
}

// deletePool waits for a pilot that the provisioner recorded in vain.
func deletePool(ctx context.Context, api *client.Client, name string) (err error) {
	for range 50 {
		_, err = poolService(api).DeletePool(ctx, connect.NewRequest(&skerryv1.DeletePoolRequest{Pool: name}))
		if err == nil || !pause.For(ctx, 200*time.Millisecond) {
			break
		}
	}
	return err
}

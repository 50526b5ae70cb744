package personal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	provisioner "skerry.internal/internal/adapter/slurm"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/format/slurm"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// jobPilots are the pilots on the nodes of the caller's job.
type jobPilots struct {
	cluster     *Cluster
	options     Options
	api         *client.Client
	provisioner *provisioner.Provisioner
	pool, step  string
}

// run calls work while they are up.
func (j *jobPilots) run(ctx context.Context, job slurm.Shape, work func()) error {
	if err := j.clear(ctx); err != nil {
		return err
	}
	step, err := j.provisioner.StartStep(ctx, j.pool, job, environ())
	if err != nil {
		return err
	}
	j.step = step.Name()
	lasting := context.WithoutCancel(ctx)
	managing, stop := context.WithCancel(lasting)
	defer stop()
	ended, up := make(chan error, 1), make(chan struct{})
	go func() { ended <- j.watch(managing, up) }()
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
	lost, downErr := j.cluster.shutDown(lasting, j.provisioner)
	if downErr == nil && !j.cluster.has(poolsFile) { // nothing could serve it
		downErr = deletePool(lasting, j.api, j.pool)
	}
	return errors.Join(err, downErr, lossOf(lost))
}

// clear removes the pilots of an earlier job that was killed, and the pools for which work would wait in vain.
func (j *jobPilots) clear(ctx context.Context) error {
	lost, err := j.cluster.shutDown(ctx, j.provisioner)
	if len(lost) > 0 {
		j.cluster.notef("in an earlier job, %v", lossOf(lost))
	}
	pools, listErr := listPools(ctx, j.api)
	for _, pool := range pools {
		if name := pool.Spec.GetName(); name != j.pool && len(pool.Pilots) == 0 {
			err = errors.Join(err, deletePool(ctx, j.api, name))
		}
	}
	return cmp.Or(err, listErr)
}

// watch runs the provisioner until ctx ends, and closes up when all pilots are up. If they
// end meanwhile, it says why. It then deletes the pool, so that work fails instead of waiting.
func (j *jobPilots) watch(ctx context.Context, up chan<- struct{}) (ended error) {
	running, stop := context.WithCancel(ctx)
	result := make(chan error, 1)
	go func() { result <- j.provisioner.Run(running); stop() }()
	finish := func(err error) error { stop(); return cmp.Or(ended, err, <-result) }
	ctx = context.WithoutCancel(ctx) // the last round sees what happened just before the end
	for wait, more := pollEvery, true; more; {
		more = pause.For(running, wait)
		if err := j.revive(ctx); err != nil {
			return finish(err)
		}
		pools, err := listPools(ctx, j.api)
		if err != nil {
			continue // the shutdown reports an error that lasts
		}
		live, ready, why := stepState(pools, j.step)
		if why != nil {
			ended = fmt.Errorf("the job's pilots ended early (%s): %s", why.Reason, why.Message)
		}
		if live == 0 {
			return errors.Join(finish(errors.New("the job's pilots ended early")), deletePool(ctx, j.api, j.pool))
		}
		if ready == live && up != nil && ended == nil && j.offersRealMemory(ctx, pools) {
			close(up)
			up, wait = nil, time.Second
		}
	}
	return finish(nil)
}

// revive restarts daemons that have died, because nobody can run skerry up for them.
func (j *jobPilots) revive(ctx context.Context) error {
	c := j.cluster
	if c.runs(c.coordinator()) && c.runs(c.runner()) {
		return nil
	}
	c.notef("a daemon has ended, and is started again; see %s", c.path(logsDir))
	api, err := c.bringUp(ctx, j.options)
	if err == nil {
		api.Close()
	}
	return err
}

// offersRealMemory sets the pool's memory to that of its largest pilot, and reports whether that has taken effect.
func (j *jobPilots) offersRealMemory(ctx context.Context, pools []*skerryv1.Pool) bool {
	res, err := j.api.Runners.ListRunners(ctx, connect.NewRequest(&skerryv1.ListRunnersRequest{}))
	if err != nil {
		return false
	}
	var memory uint64
	for _, r := range res.Msg.Runners {
		if r.Pool == j.pool {
			memory = max(memory, r.GetCapacity().GetMaxMemory())
		}
	}
	j.provisioner.SetMemory(j.pool, memory)
	return memory > 0 && slices.ContainsFunc(pools, func(p *skerryv1.Pool) bool { return p.Spec.GetName() == j.pool && p.Spec.GetMemory() == memory })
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

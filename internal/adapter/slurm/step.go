package slurm

import (
	"context"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"

	"skerry.internal/internal/base/detach"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/batch"
	"skerry.internal/internal/format/slurm"
)

// Step implements Commands with one job: a step of the caller's allocation, with a pilot on each node.
type Step struct {
	job  slurm.Job
	srun *exec.Cmd
	done chan struct{}
}

// StartStep starts the pilots of a pool in the caller's job, which then takes the scheduler's place.
// environ is that job's environment.
func (p *Provisioner) StartStep(ctx context.Context, pool string, job slurm.Shape, environ []string) (*Step, error) {
	p.cfg.inJob, p.cfg.Pools[pool].end = true, job.End
	pilot, _, err := p.Prepare(ctx, pool, uint32(job.Nodes))
	if err != nil {
		return nil, err
	}
	dir := p.cfg.files(pool)
	log, err := os.OpenFile(dir.path(pilot, logFile), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return nil, err
	}
	defer log.Close()
	s := &Step{job: slurm.Job{ID: strconv.Itoa(job.Job), Name: pilot, State: "RUNNING"}, done: make(chan struct{})}
	s.srun = exec.Command("/bin/bash", dir.path(pilot, scriptFile))
	s.srun.Dir, s.srun.Stdout, s.srun.Stderr, s.srun.SysProcAttr = string(dir), log, log, detach.WithParent()
	s.srun.Env = slices.DeleteFunc(slices.Clone(environ), taskLayout.MatchString)
	if err := s.srun.Start(); err != nil {
		return nil, err
	}
	go func() { _ = s.srun.Wait(); close(s.done) }()
	p.site.commands = s
	return s, nil
}

// SetMemory corrects what a pool offers. If a request fits the pool but no pilot, the coordinator
// replaces a pilot, which a step cannot do.
func (p *Provisioner) SetMemory(pool string, bytes uint64) { p.cfg.Pools[pool].measured.Store(bytes) }

// taskLayout matches the variables by which srun would repeat the layout of the job's own tasks.
var taskLayout = lazyre.New(`^(SRUN_|SLURM_(NTASKS|NPROCS|CPU_BIND|MEM_BIND|GPUS_PER_TASK|GPU_BIND|TRES_BIND|DISTRIBUTION|EXACT|EXCLUSIVE|HINT|PTY_))`)

// Name returns the name of the step's first pilot, which is also that of its group.
func (s *Step) Name() string { return s.job.Name }

// Submit implements Commands.
func (s *Step) Submit(context.Context, string) (string, error) {
	return "", &batch.Error{Reason: batch.PolicyLimit, Message: "this cluster has only the nodes of job " + s.job.ID}
}

// Jobs implements Commands.
func (s *Step) Jobs(context.Context) ([]slurm.Job, error) {
	job := s.job
	select {
	case <-s.done:
		if job.State = "FAILED"; s.srun.ProcessState.Success() {
			job.State = "COMPLETED"
		}
	default:
	}
	return []slurm.Job{job}, nil
}

// Cancel implements Commands. It ends the step, and never the caller's job.
func (s *Step) Cancel(context.Context, string) error { return s.srun.Process.Signal(syscall.SIGTERM) }

package slurm

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"skerry.internal/config"
	"skerry.internal/internal/adapter/provision"
	"skerry.internal/internal/format/batch"
	"skerry.internal/internal/format/slurm"
)

const reasonStateDir = "STATE_DIR_FAILED"

// Commands are sbatch, squeue and scancel. An error should be a *batch.Error.
type Commands interface {
	// Submit queues the script at a path, and returns the job's id.
	Submit(ctx context.Context, script string) (string, error)
	// Jobs lists the user's jobs, including those that ended recently.
	Jobs(ctx context.Context) ([]slurm.Job, error)
	Cancel(ctx context.Context, id string) error
}

// site implements provision.Site with Slurm's commands and the state directory.
type site struct {
	cfg      *Config
	commands Commands
	// submitted has each pool's pilots with a script, at the last call of Jobs. The coordinator
	// is asked after that, so a pilot that somebody prepares meanwhile does not look like a stray.
	submitted map[string]map[string]bool
}

func (s *site) Submit(ctx context.Context, pool string, pilots []provision.Pilot) (string, error) {
	if _, err := s.write(pool, pilots); err != nil {
		return "", err
	}
	dir := s.cfg.files(pool)
	id, err := s.sbatch(ctx, pool, pilots[0])
	failure, known := errors.AsType[*batch.Error](err)
	if err != nil && !(known && failure.Uncertain) {
		for _, pilot := range pilots {
			dir.prune(pilot.Name, time.Now())
		}
	}
	return id, err
}

// avoider is implemented by Commands that can keep a job off some nodes.
type avoider interface {
	SubmitAvoiding(ctx context.Context, script, nodes string) (string, error)
}

var _ avoider = slurm.Client{}

// sbatch avoids nodes on which pilots failed. Such a node is idle, so Slurm would choose it again.
func (s *site) sbatch(ctx context.Context, pool string, first provision.Pilot) (string, error) {
	script := s.cfg.files(pool).path(first.Name, scriptFile)
	commands, ok := s.commands.(avoider)
	if !ok || len(first.Avoid) == 0 {
		return s.commands.Submit(ctx, script)
	}
	nodes := strings.Join(first.Avoid, ",")
	for _, option := range s.cfg.Pools[pool].SbatchOptions {
		name, own, _ := strings.Cut(option, "=")
		if strings.HasPrefix(name, "--exclud") { // the command line overrides it
			nodes += "," + own
		}
	}
	return commands.SubmitAvoiding(ctx, script, nodes)
}

// write creates the files of a job's pilots, and returns its script.
func (s *site) write(pool string, pilots []provision.Pilot) (string, error) {
	var others []string
	for _, pilot := range pilots[1:] {
		others = append(others, pilot.Name)
	}
	script := s.cfg.Script(pool, pilots[0].Name, others...)
	for _, pilot := range pilots {
		if err := s.cfg.files(pool).create(pilot.Name, script, pilot.JoinToken); err != nil {
			return "", &batch.Error{Reason: reasonStateDir, Message: err.Error()}
		}
	}
	return script, nil
}

func (s *site) Jobs(ctx context.Context) (jobs []provision.Job, _ error) {
	rows, err := s.commands.Jobs(ctx)
	s.submitted = map[string]map[string]bool{}
	for pool := range s.cfg.Pools {
		s.submitted[pool] = s.cfg.files(pool).submitted()
	}
	for _, row := range rows {
		jobs = append(jobs, s.describe(row))
	}
	return jobs, err
}

func (s *site) describe(row slurm.Job) provision.Job {
	job := provision.Job{ID: row.ID, Name: row.Name, Phase: phaseOf(row), State: row.State, Reason: row.Reason, Node: row.Node,
		End: row.EndReason(), Obstacle: row.Obstacle()}
	for pool, pilots := range s.submitted {
		if pilots[row.Name] {
			job.Pool = pool
		}
	}
	if job.Obstacle != nil && job.Pool != "" { // the remedy names the key, and only the pool knows its value
		limit := fmt.Sprintf("time_limit (%v)", config.Duration(s.cfg.Pools[job.Pool].TimeLimit))
		job.Obstacle.Message = strings.Replace(job.Obstacle.Message, "time_limit", limit, 1)
	}
	return job
}

func phaseOf(job slurm.Job) provision.Phase {
	switch {
	case job.Ended():
		return provision.Ended
	case job.Queued():
		return provision.Queued
	case job.State == "RUNNING":
		return provision.Running
	case job.State == "SUSPENDED":
		return provision.Suspended
	case job.State == "COMPLETING":
		return provision.Ending
	}
	return provision.Preparing
}

func (s *site) Cancel(ctx context.Context, id string) error { return s.commands.Cancel(ctx, id) }

func (s *site) Outdated(pool string, pilots []string) bool {
	return s.cfg.files(pool).outdated(pilots[0], s.cfg.Script(pool, pilots[0], pilots[1:]...))
}

func (s *site) Exited(pool, pilot string) bool { return s.cfg.files(pool).exited(pilot) }

func (s *site) LogTail(_ context.Context, pool, pilot string) string {
	return s.cfg.files(pool).logTail(pilot)
}

func (s *site) Prune(pool string, inUse func(string) bool) {
	for pilot := range s.submitted[pool] {
		if !inUse(pilot) {
			s.cfg.files(pool).prune(pilot, time.Now())
		}
	}
}

package slurm

import (
	"context"
	"fmt"

	"skerry.internal/internal/format/batch"
)

// Test asks whether Slurm could schedule the batch script at a path. It submits nothing.
// Unlike a submission, it fails while all suitable nodes are drained or down.
func (c Client) Test(ctx context.Context, script string, options ...string) error {
	args := append([]string{"--test-only"}, options...)
	_, err := c.run(ctx, "sbatch", append(args, script)...)
	return err
}

// Try submits a batch script and cancels its job. It fails if Slurm refuses the job, or reports that it will never start.
// The job is not held, because Slurm does not compare a held job with the nodes.
func (c Client) Try(ctx context.Context, script string) error {
	if err := ctx.Err(); err != nil {
		return &batch.Error{Reason: batch.SchedulerError, Message: err.Error()}
	}
	ctx = context.WithoutCancel(ctx) // an interrupt must not leave the job in the queue
	id, err := c.submit(ctx, script, "--output=/dev/null", "--chdir=/")
	if err != nil {
		return err
	}
	jobs, _ := c.Jobs(ctx) // without the list, sbatch's verdict stands
	if err := c.Cancel(ctx, id); err != nil {
		return &batch.Error{Reason: batch.SchedulerDown, Message: fmt.Sprintf("test job %s was not cancelled: %v", id, err)}
	}
	for _, job := range jobs {
		if obstacle := job.Obstacle(); job.ID == id && obstacle != nil && obstacle.Reason == batch.JobBlocked {
			return &batch.Error{Reason: batch.InvalidResources, Message: "it would never start (" + job.Reason + ")"}
		}
	}
	return nil
}

// SubmitAvoiding is Submit with --exclude for a host list, unless the job cannot run without those nodes.
func (c Client) SubmitAvoiding(ctx context.Context, script, nodes string) (string, error) {
	exclude := "--exclude=" + nodes
	if c.Test(ctx, script, exclude) != nil {
		return c.submit(ctx, script)
	}
	return c.submit(ctx, script, exclude)
}

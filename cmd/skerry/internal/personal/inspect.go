package personal

import (
	"context"
	"time"

	"skerry.internal/internal/base/dirlock"
)

// queueLimit is how long Inspect waits for squeue.
const queueLimit = 10 * time.Second

// Queue is what Slurm itself reports about a cluster's jobs.
type Queue struct {
	// Jobs have not ended.
	Jobs []QueuedJob `json:"jobs"`
	// Problem is why the jobs are unknown.
	Problem string `json:"problem,omitempty"`
}

// QueuedJob is a row of squeue.
type QueuedJob struct {
	ID     string `json:"id"`
	Pilot  string `json:"pilot"`
	State  string `json:"state"`
	Reason string `json:"reason,omitempty"`
	Node   string `json:"node,omitempty"`
}

// Inspect is Processes with the runner's Space and the provisioner's Queue. It needs no daemon.
func Inspect(ctx context.Context, c *Cluster) ([]Process, error) {
	all, err := c.Processes()
	for i, p := range all {
		switch p.Name {
		case c.runner().name:
			all[i].Space = SpaceOf(c)
		case c.provisioner().name:
			all[i].Queue = queueOf(ctx, c, p)
		}
	}
	return all, err
}

// queueOf returns nil for a cluster inside a job, which submits none. Its provisioner is skerry up itself.
func queueOf(ctx context.Context, c *Cluster, provisioner Process) *Queue {
	if up, _ := dirlock.Holder(c.Dir); up != nil && up.PID == provisioner.PID && up.Host == provisioner.Host {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, queueLimit)
	defer cancel()
	jobs, err := c.activeJobs(ctx)
	if err != nil && ctx.Err() != nil {
		return &Queue{Problem: "squeue did not finish within " + queueLimit.String()}
	}
	if err != nil {
		return &Queue{Problem: err.Error()}
	}
	q := &Queue{Jobs: []QueuedJob{}}
	for _, job := range jobs {
		q.Jobs = append(q.Jobs, QueuedJob{ID: job.ID, Pilot: job.Name, State: job.State, Reason: job.Reason, Node: job.Node})
	}
	return q
}

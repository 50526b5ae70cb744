package pod

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"time"

	"skerry.internal/cmd/runnerd/internal/pilot"
	"skerry.internal/internal/format/batch"
	"skerry.internal/runnerd"
)

// Job implements pilot.Scheduler for the pod of a Kubernetes Job.
type Job struct {
	CPUs int
	// Memory is in bytes. 0 means all that the container may use.
	Memory int64
}

// Enter implements pilot.Scheduler.
func (j Job) Enter(context.Context) (pilot.Job, error) {
	if err := Require(); err != nil {
		return pilot.Job{}, err
	}
	Prepare(slog.Default())
	return pilot.Job{CPUs: j.CPUs, Memory: j.Memory, OwnsCgroup: true, NetworkRemedy: "check the cluster's DNS and the namespace's network policies"}, nil
}

// Require fails outside a pod, where Prepare would change a cgroup that others use.
func Require() error {
	if os.Getenv("KUBERNETES_SERVICE_HOST") == "" {
		return errors.New("this is not a Kubernetes pod, because KUBERNETES_SERVICE_HOST is not set; see docs/operate/kubernetes.md")
	}
	return nil
}

// Watch implements pilot.Scheduler.
func (Job) Watch(terminated context.Context, cfg runnerd.Pilot) pilot.Watcher {
	return jobWatcher{terminated: terminated.Done(), handover: cfg.Handover.D()}
}

type jobWatcher struct {
	terminated <-chan struct{}
	handover   time.Duration
}

// Run shortens the allocation at SIGTERM. It gives no reason yet, because the first one counts.
func (w jobWatcher) Run(ctx context.Context, d *runnerd.Daemon) error {
	select {
	case <-w.terminated:
		d.SetAllocation(runnerd.Allocation{Expires: time.Now().Add(batch.ReasonWait + w.handover)})
	case <-ctx.Done():
	}
	return nil
}

// Confirm keeps the shortened allocation from counting as a time limit.
func (w jobWatcher) Confirm(_ context.Context, d *runnerd.Daemon) {
	select {
	case <-w.terminated:
		d.SetAllocation(runnerd.Allocation{Reason: batch.Terminated, Message: "its pod was told to stop, and the provisioner did not report why"})
	default:
	}
}

package jobs

import (
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"skerry.internal/internal/adapter/provision"
	"skerry.internal/internal/format/batch"
)

func decode[T any](t *testing.T, text string) (object *T) {
	t.Helper()
	if err := yaml.UnmarshalStrict([]byte(text), &object); err != nil {
		t.Fatal(err)
	}
	return object
}

func TestDescribe(t *testing.T) {
	now := time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)
	const (
		placed  = "spec: {nodeName: n1}\n"
		deleted = placed + "metadata: {deletionTimestamp: '2030-01-01T12:05:00Z'}\n"
	)
	disrupted := func(reason string) string {
		return "status: {phase: Running, conditions: [{type: DisruptionTarget, status: 'True', reason: " + reason + "}]}"
	}
	exited := func(how string) string {
		return placed + "status: {phase: Failed, containerStatuses: [{state: {terminated: " + how + "}}]}"
	}
	for name, c := range map[string]struct {
		job, pod, event string
		phase           provision.Phase
		end, reason     string
		blocked         bool
	}{
		"new":           {job: "{}", phase: provision.Queued},
		"suspended":     {job: "spec: {suspend: true}", phase: provision.Queued, reason: "its Job is suspended"},
		"over quota":    {job: "{}", event: "{reason: FailedCreate, message: exceeded quota}", phase: provision.Queued, reason: "exceeded quota"},
		"refused":       {job: "{}", event: "{reason: FailedCreate, message: violates PodSecurity}", phase: provision.Queued, reason: "violates PodSecurity", blocked: true},
		"other's event": {job: "{}", event: "{reason: FailedCreate, message: m, involvedObject: {uid: other}}", phase: provision.Queued},
		"unschedulable": {pod: "status: {conditions: [{type: PodScheduled, message: Insufficient cpu}]}", phase: provision.Queued, reason: "Insufficient cpu"},
		"no image": {pod: placed + "status: {phase: Pending, containerStatuses: [{state: {waiting: {reason: ImagePullBackOff}}}]}",
			phase: provision.Running, reason: "ImagePullBackOff", blocked: true},
		"no volume": {pod: placed + "status: {phase: Pending, containerStatuses: [{state: {waiting: {reason: ContainerCreating}}}]}",
			event: "{reason: FailedMount, message: m}", phase: provision.Running, reason: "ContainerCreating: m"},
		"running":              {pod: placed + "status: {phase: Running}", phase: provision.Running},
		"abandoned preemption": {pod: placed + disrupted("PreemptionByScheduler"), phase: provision.Running},
		"deleted":              {pod: deleted, phase: provision.Ending, end: batch.Cancelled},
		"evicted":              {pod: deleted + disrupted("EvictionByEvictionAPI"), phase: provision.Ending, end: batch.Preempted},
		"node's shutdown":      {pod: placed + disrupted("TerminationByKubelet"), phase: provision.Ending, end: batch.Preempted},
		"preempted by Kueue":   {job: "spec: {suspend: true}", pod: deleted, phase: provision.Ending, end: batch.Preempted},
		"preempted by Volcano": {pod: deleted, event: "{reason: Evict, message: m}", phase: provision.Ending, end: batch.Preempted},
		"unreachable node":     {pod: deleted + disrupted("DeletionByTaintManager"), phase: provision.Ending, end: batch.NodeFailure},
		"dead node":            {pod: "metadata: {deletionTimestamp: '2030-01-01T11:58:00Z'}", phase: provision.Ended, end: batch.NodeFailure},
		"job's deadline":       {job: "status: {conditions: [{reason: DeadlineExceeded}]}", pod: deleted, phase: provision.Ending, end: batch.TimeLimit},
		"pod's deadline":       {pod: "spec: {activeDeadlineSeconds: 60}\nstatus: {startTime: '2030-01-01T11:59:00Z'}", phase: provision.Ending, end: batch.TimeLimit},
		"failed long ago":      {pod: "spec: {activeDeadlineSeconds: 60}\nstatus: {phase: Failed, startTime: '2030-01-01T11:00:00Z'}", phase: provision.Ended},
		"node pressure":        {pod: "status: {phase: Failed, reason: Evicted}", phase: provision.Ended, end: batch.Preempted},
		"out of memory":        {pod: exited("{reason: OOMKilled, exitCode: 137}"), phase: provision.Ended, end: batch.OutOfMemory},
		"earlier OOM kill":     {pod: exited("{reason: OOMKilled, exitCode: 1}"), phase: provision.Ended},
		"vanished":             {job: "status: {uncountedTerminatedPods: {failed: [a]}}", phase: provision.Ended, end: batch.Cancelled},
	} {
		events := *decode[[]corev1.Event](t, "["+c.event+"]")
		s := sighting{job: decode[batchv1.Job](t, c.job), pod: decode[corev1.Pod](t, c.pod), warnings: func() []corev1.Event { return events }}
		if got := s.describe(now); got.Phase != c.phase || got.End != c.end || got.Reason != c.reason || (got.Obstacle != nil) != c.blocked {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

package jobs

import (
	"cmp"
	"slices"
	"strings"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"skerry.internal/internal/adapter/provision"
	"skerry.internal/internal/format/batch"
)

const (
	// volcanoEviction is the reason of the event and the condition that Volcano writes before it deletes a pod.
	volcanoEviction = "Evict"
	// notFromVolcano is the error of Ascend's device plugin in its Volcano mode, if another scheduler has placed a pod on part of a node.
	notFromVolcano = "not get valid pod"
	// overdue is how long a pod may exist after its grace period. On a dead node, it stays until an admin acts.
	overdue = time.Minute
)

// sighting is what Kubernetes shows of one pilot. Either job or pod can be nil.
type sighting struct {
	labels map[string]string
	job    *batchv1.Job
	pod    *corev1.Pod
	// warnings reads the namespace's events when it is first called.
	warnings func() []corev1.Event
	// kueueReason is why Kueue has not admitted the Job, if that is known.
	kueueReason string
}

func (s sighting) describe(now time.Time) provision.Job {
	var job provision.Job
	if s.pod == nil {
		job = s.withoutPod()
	} else {
		job = s.withPod(now)
		job.Node = s.pod.Spec.NodeName
	}
	job.ID, job.Name, job.Pool = s.labels[pilotLabel], s.labels[pilotLabel], s.labels[poolLabel]
	return job
}

func (s sighting) withoutPod() provision.Job {
	status := s.job.Status
	uncounted := cmp.Or(status.UncountedTerminatedPods, &batchv1.UncountedTerminatedPods{})
	switch {
	case s.jobTimedOut():
		return provision.Job{Phase: provision.Ended, State: "Failed", End: batch.TimeLimit}
	case status.Failed+status.Succeeded > 0 || len(uncounted.Failed)+len(uncounted.Succeeded) > 0:
		return provision.Job{Phase: provision.Ended, State: "Deleted", End: batch.Cancelled, Detail: "its pod was deleted"}
	case s.waitsForKueue():
		return s.inKueue()
	case s.suspended():
		return provision.Job{Phase: provision.Queued, State: "Suspended", Reason: "its Job is suspended"}
	}
	job := provision.Job{Phase: provision.Queued, State: "Pending", Reason: s.warning(s.job, "FailedCreate")}
	if job.Reason != "" && !strings.Contains(job.Reason, "exceeded quota") { // the end of other pods frees a quota
		job.Obstacle = blocked(job.Reason, "change the pool's values or the namespace's policy")
	}
	return job
}

func (s sighting) withPod(now time.Time) provision.Job {
	pod := s.pod
	end, detail := s.end(now)
	switch {
	case s.finished():
		return provision.Job{Phase: provision.Ended, State: string(pod.Status.Phase), End: end, Detail: detail}
	case pod.DeletionTimestamp != nil && now.Sub(pod.DeletionTimestamp.Time) > overdue:
		return provision.Job{Phase: provision.Ended, State: "Unknown", End: batch.NodeFailure, Detail: "its node has not confirmed the pod's end"}
	case end != "":
		return provision.Job{Phase: provision.Ending, State: "Terminating", End: end, Detail: detail}
	case pod.Spec.NodeName == "":
		why := s.condition(corev1.PodScheduled)
		return provision.Job{Phase: provision.Queued, State: "Pending", Reason: cmp.Or(why.Message, why.Reason, "waiting for the scheduler "+pod.Spec.SchedulerName)}
	case pod.Status.Phase == corev1.PodPending:
		return s.starting()
	}
	return provision.Job{Phase: provision.Running, State: string(pod.Status.Phase)}
}

// starting describes a pod that has its node. It holds its chips, so the pool's start_timeout applies.
func (s sighting) starting() provision.Job {
	job := provision.Job{Phase: provision.Running, State: "Pending"}
	for _, container := range s.pod.Status.ContainerStatuses {
		why := container.State.Waiting
		if why == nil {
			continue
		}
		job.Reason = strings.TrimSuffix(why.Reason+": "+cmp.Or(why.Message, s.warning(s.pod, "FailedMount", "FailedCreatePodSandBox")), ": ")
		job.Detail = job.Reason
		if strings.Contains(why.Reason, "Image") {
			job.Obstacle = blocked(job.Reason, "check the chart's image")
		}
	}
	return job
}

// end returns why Kubernetes ends or has ended the pod, or "".
func (s sighting) end(now time.Time) (reason, detail string) {
	pod := s.pod
	deleted := pod.DeletionTimestamp != nil
	// The scheduler sets this condition before it deletes the pod, and may not get that far.
	disruption := s.condition(corev1.DisruptionTarget)
	disrupted := disruption.Status == corev1.ConditionTrue && (deleted || s.finished() || disruption.Reason == corev1.PodReasonTerminationByKubelet)
	switch {
	case s.jobTimedOut(), s.podTimedOut(now):
		return batch.TimeLimit, "it reached its activeDeadlineSeconds"
	case disrupted && (disruption.Reason == "DeletionByTaintManager" || disruption.Reason == "DeletionByPodGC"):
		return batch.NodeFailure, disruption.Message
	case disrupted:
		return batch.Preempted, disruption.Message
	case pod.Status.Reason == "Evicted":
		return batch.Preempted, pod.Status.Message
	case deleted && s.suspended():
		return batch.Preempted, "its Job was suspended"
	case deleted && (s.condition(corev1.PodReady).Reason == volcanoEviction || s.warning(pod, volcanoEviction) != ""):
		return batch.Preempted, "Volcano evicted its pod"
	case deleted:
		return batch.Cancelled, "its pod was deleted"
	}
	for _, container := range pod.Status.ContainerStatuses {
		exit := container.State.Terminated
		// A runtime can give this reason after any OOM kill in the container, such as that of a command.
		if exit != nil && exit.Reason == "OOMKilled" && exit.ExitCode == 137 {
			return batch.OutOfMemory, "its container ran out of memory"
		}
		if exit != nil && exit.Reason == "StartError" {
			return "", exit.Message
		}
	}
	if strings.Contains(pod.Status.Message, notFromVolcano) {
		return "", "set the pool's schedulerName to volcano, or request all chips of a node: " + pod.Status.Message
	}
	return "", pod.Status.Message
}

func (s sighting) finished() bool {
	return s.pod.Status.Phase == corev1.PodSucceeded || s.pod.Status.Phase == corev1.PodFailed
}

func (s sighting) suspended() bool {
	return s.job != nil && s.job.Spec.Suspend != nil && *s.job.Spec.Suspend
}

func (s sighting) jobTimedOut() bool {
	return s.job != nil && slices.ContainsFunc(s.job.Status.Conditions, func(c batchv1.JobCondition) bool { return c.Reason == batchv1.JobReasonDeadlineExceeded })
}

// podTimedOut compares the times, because the kubelet reports the reason only after the containers have ended.
func (s sighting) podTimedOut(now time.Time) bool {
	started, limit := s.pod.Status.StartTime, s.pod.Spec.ActiveDeadlineSeconds
	if s.finished() || started == nil || limit == nil {
		return s.pod.Status.Reason == "DeadlineExceeded"
	}
	return now.Sub(started.Time) >= time.Duration(*limit)*time.Second
}

func (s sighting) condition(kind corev1.PodConditionType) corev1.PodCondition {
	for _, c := range s.pod.Status.Conditions {
		if c.Type == kind {
			return c
		}
	}
	return corev1.PodCondition{}
}

// warning returns the message of an object's latest event with one of the reasons, or "".
func (s sighting) warning(object metav1.Object, reasons ...string) string {
	var latest corev1.Event
	for _, e := range s.warnings() {
		if e.InvolvedObject.UID == object.GetUID() && slices.Contains(reasons, e.Reason) && !e.LastTimestamp.Before(&latest.LastTimestamp) {
			latest = e
		}
	}
	return latest.Message
}

// blocked puts the remedy first, because the coordinator shortens a long message.
func blocked(why, remedy string) *batch.Error {
	return &batch.Error{Reason: batch.JobBlocked, Message: "a pod cannot start; " + remedy + ": " + why}
}

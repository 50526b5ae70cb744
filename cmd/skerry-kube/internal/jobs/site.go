package jobs

import (
	"context"
	"errors"
	"maps"
	"net/url"
	"slices"
	"sync"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"skerry.internal/cmd/skerry-kube/internal/kubeapi"
	"skerry.internal/internal/adapter/provision"
	"skerry.internal/internal/format/batch"
)

// interval leaves time to report why a pod ends, within batch.ReasonWait.
const interval = 2 * time.Second

// Site implements provision.Site. A job's id is its name.
type Site struct {
	Config
	api *kubeapi.Client
	// listed is the result of the last call of Jobs, by pilot.
	listed map[string]sighting
}

// NewSite takes a configuration that has been validated.
func NewSite(cfg Config, api *kubeapi.Client) *Site { return &Site{Config: cfg, api: api} }

// Common returns the provisioner's configuration.
func (s *Site) Common() provision.Config {
	common := provision.Config{ID: "kubernetes:" + s.api.Namespace + "/" + s.Owner, Interval: interval, RequestTimeout: kubeapi.Timeout}
	for _, name := range slices.Sorted(maps.Keys(s.Pools)) {
		common.Pools = append(common.Pools, provision.Pool{Name: name, Keys: s.Pools[name].Keys, Spec: s.Pools[name].spec})
	}
	return common
}

// Submit implements provision.Scheduler. No failure is uncertain, because a Job cannot start without its
// Secret. The pilot then ends, and the provisioner deletes the Job if it finds one.
func (s *Site) Submit(ctx context.Context, pool string, pilots []provision.Pilot) (string, error) {
	var owner corev1.ConfigMap
	if err := s.api.Get(ctx, "configmaps", s.Owner, &owner); err != nil {
		return "", classify(err)
	}
	job := s.manifest(pool, pilots[0].Name)
	avoid(&job.Spec.Template.Spec, pilots[0].Avoid)
	job.OwnerReferences = []metav1.OwnerReference{{APIVersion: "v1", Kind: "ConfigMap", Name: owner.Name, UID: owner.UID}}
	if err := s.api.Create(ctx, "jobs", job); err != nil {
		return "", classify(err)
	}
	return job.Name, classify(s.api.Create(ctx, "secrets", tokenSecret(job, pilots[0].JoinToken)))
}

// Jobs implements provision.Scheduler. It includes a deleted Job whose pod still exists.
func (s *Site) Jobs(ctx context.Context) (jobs []provision.Job, err error) {
	s.listed, err = s.list(ctx)
	if apierrors.IsForbidden(err) { // that is no limit on Jobs
		return nil, err
	} else if err != nil {
		return nil, classify(err)
	}
	warnings := sync.OnceValue(func() []corev1.Event {
		var events corev1.EventList
		_ = s.api.List(ctx, "events", metav1.ListOptions{FieldSelector: "type=Warning"}, &events) // they only add detail
		return events.Items
	})
	kueueReasons := s.kueueReasons(ctx)
	for pilot, seen := range s.listed {
		seen.warnings, seen.kueueReason = warnings, kueueReasons[pilot]
		jobs = append(jobs, seen.describe(time.Now()))
	}
	return jobs, nil
}

// list reads the pods first. A Job counts its pod before that disappears, so it never seems to wait for another.
func (s *Site) list(ctx context.Context) (map[string]sighting, error) {
	ours := metav1.ListOptions{LabelSelector: ownerLabel + "=" + s.Owner}
	var pods corev1.PodList
	if err := s.api.List(ctx, "pods", ours, &pods); err != nil {
		return nil, err
	}
	var jobs batchv1.JobList
	if err := s.api.List(ctx, "jobs", ours, &jobs); err != nil {
		return nil, err
	}
	all := map[string]sighting{}
	for _, pod := range pods.Items {
		// A Job that was suspended and resumed has a second pod, but only the first can have joined.
		pilot := pod.Labels[pilotLabel]
		if other := all[pilot].pod; other == nil || pod.CreationTimestamp.Before(&other.CreationTimestamp) {
			all[pilot] = sighting{labels: pod.Labels, pod: &pod}
		}
	}
	for _, job := range jobs.Items {
		all[job.Name] = sighting{labels: job.Labels, job: &job, pod: all[job.Name].pod}
	}
	return all, nil
}

// Cancel implements provision.Scheduler.
func (s *Site) Cancel(ctx context.Context, id string) error {
	return classify(s.api.Delete(ctx, "jobs", id))
}

// Outdated implements provision.Records.
func (s *Site) Outdated(pool string, pilots []string) bool {
	job := s.listed[pilots[0]].job
	return job != nil && job.Annotations[digestAnnotation] != s.manifest(pool, job.Name).Annotations[digestAnnotation]
}

// Exited implements provision.Records. A Job has only one pilot.
func (s *Site) Exited(_, _ string) bool { return false }

// LogTail implements provision.Records.
func (s *Site) LogTail(ctx context.Context, pool, pilot string) string {
	pod := s.listed[pilot].pod
	if pod == nil {
		return ""
	}
	text, _ := s.api.LogTail(ctx, pod.Name, s.Pools[pool].template.Spec.Template.Spec.Containers[0].Name) // it may never have started
	return text
}

// Prune implements provision.Records. Kubernetes deletes finished Jobs itself.
func (s *Site) Prune(string, func(string) bool) {}

func classify(err error) error {
	if err == nil {
		return nil
	}
	reason := batch.SchedulerError
	_, unreachable := errors.AsType[*url.Error](err)
	switch {
	case apierrors.IsForbidden(err):
		reason = batch.PolicyLimit
	case apierrors.IsInvalid(err):
		reason = batch.InvalidResources
	case apierrors.IsTimeout(err), apierrors.IsServerTimeout(err), errors.Is(err, context.DeadlineExceeded):
		reason = batch.SchedulerTimeout
	case unreachable, apierrors.IsServiceUnavailable(err), apierrors.IsTooManyRequests(err):
		reason = batch.SchedulerDown
	}
	return &batch.Error{Reason: reason, Message: err.Error()}
}

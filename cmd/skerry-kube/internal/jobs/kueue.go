package jobs

import (
	"context"
	"fmt"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"skerry.internal/cmd/skerry-kube/internal/kubeapi"
	"skerry.internal/internal/adapter/provision"
)

const kueueLabel = "kueue.x-k8s.io/queue-name"

func (s sighting) waitsForKueue() bool {
	return s.pod == nil && s.suspended() && s.labels[kueueLabel] != ""
}

// inKueue describes a Job that waitsForKueue.
func (s sighting) inKueue() provision.Job {
	job := provision.Job{Phase: provision.Queued, State: "Suspended", Reason: "Kueue has not admitted it from the queue " + s.labels[kueueLabel]}
	if s.kueueReason != "" {
		job.Reason += ": " + s.kueueReason
	}
	if strings.Contains(s.kueueReason, "unavailable in ClusterQueue") {
		job.Obstacle = blocked(job.Reason, "add the resource to the ClusterQueue's coveredResources, or remove it from the pool's resources")
	}
	return job
}

// kueueReasons returns why Kueue has not admitted the listed Jobs, by pilot.
func (s *Site) kueueReasons(ctx context.Context) map[string]string {
	var uids []string
	pilots, reasons := map[string]string{}, map[string]string{}
	for pilot, seen := range s.listed {
		if seen.waitsForKueue() {
			uids = append(uids, string(seen.job.UID))
			pilots[string(seen.job.UID)] = pilot
		}
	}
	if len(uids) == 0 {
		return nil
	}
	workloads, err := s.api.Workloads(ctx, uids) // other errors only cost the detail
	for _, pilot := range pilots {
		if apierrors.IsNotFound(err) {
			reasons[pilot] = "Kueue is not installed"
		} else if apierrors.IsForbidden(err) {
			reasons[pilot] = "see kubectl describe workloads, which the provisioner may not list"
		}
	}
	for _, w := range workloads {
		reasons[pilots[w.Metadata.Labels[kubeapi.JobUIDLabel]]] = whyPending(w)
	}
	return reasons
}

// whyPending follows Kueue's two steps: it reserves quota, and then awaits the admission checks.
func whyPending(w kubeapi.Workload) string {
	for _, c := range w.Status.Conditions {
		if c.Type == "QuotaReserved" && c.Status == metav1.ConditionFalse {
			return c.Message
		}
	}
	for _, check := range w.Status.AdmissionChecks {
		if check.State != "Ready" {
			return strings.TrimSuffix(fmt.Sprintf("the admission check %s is %s: %s", check.Name, check.State, check.Message), ": ")
		}
	}
	return ""
}

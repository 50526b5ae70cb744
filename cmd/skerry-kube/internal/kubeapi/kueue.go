package kubeapi

import (
	"context"
	"encoding/json"
	"strings"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// JobUIDLabel is the label in which a Workload names its Job.
const JobUIDLabel = "kueue.x-k8s.io/job-uid"

// Workload is the part of Kueue's record of a Job that says why the Job waits.
type Workload struct {
	Metadata metav1.ObjectMeta
	Status   struct {
		Conditions      []metav1.Condition
		AdmissionChecks []struct{ Name, State, Message string }
	}
}

// Workloads returns the Workloads of the Jobs with these UIDs. Kueue serves v1beta2 from version 0.15.
func (c *Client) Workloads(ctx context.Context, jobUIDs []string) ([]Workload, error) {
	list := func(version string) ([]byte, error) {
		return c.batch.Get().AbsPath("/apis/kueue.x-k8s.io", version).Namespace(c.Namespace).Resource("workloads").
			Param("labelSelector", JobUIDLabel+" in ("+strings.Join(jobUIDs, ",")+")").DoRaw(ctx)
	}
	text, err := list("v1beta2")
	if apierrors.IsNotFound(err) {
		text, err = list("v1beta1")
	}
	if err != nil {
		return nil, err
	}
	var response struct{ Items []Workload }
	err = json.Unmarshal(text, &response)
	return response.Items, err
}

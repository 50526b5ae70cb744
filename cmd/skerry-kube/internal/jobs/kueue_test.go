package jobs

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"testing"

	"k8s.io/client-go/rest"

	"skerry.internal/cmd/skerry-kube/internal/kubeapi"
)

// kueueServer has one suspended Job, whose Workload has the status in one version of Kueue's API.
func kueueServer(t *testing.T, version, status string) *Site {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		isWorkloads := r.URL.Path == "/apis/kueue.x-k8s.io/"+version+"/namespaces/lab/workloads"
		switch {
		case path.Base(r.URL.Path) == "jobs":
			fmt.Fprint(w, `{"items": [{"metadata": {"name": "p", "uid": "u1", "labels": {"kueue.x-k8s.io/queue-name": "q"}}, "spec": {"suspend": true}}]}`)
		case path.Base(r.URL.Path) != "workloads":
			fmt.Fprint(w, `{}`)
		case isWorkloads && status == "":
			w.WriteHeader(http.StatusForbidden)
		case isWorkloads && r.FormValue("labelSelector") == "kueue.x-k8s.io/job-uid in (u1)":
			fmt.Fprintf(w, `{"items": [{"metadata": {"labels": {"kueue.x-k8s.io/job-uid": "u1"}}, "status": %s}]}`, status)
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(server.Close)
	api, err := kubeapi.New(rest.Config{Host: server.URL}, "lab")
	if err != nil {
		t.Fatal(err)
	}
	return NewSite(Config{}, api)
}

// The messages are those of Kueue's flavorassigner.go.
func TestAQueuedJobHasKueuesReason(t *testing.T) {
	const (
		uncovered = "couldn't assign flavors to pod set main: resource ephemeral-storage unavailable in ClusterQueue"
		full      = "couldn't assign flavors to pod set main: insufficient unused quota for cpu in flavor f, 2 more needed"
		unchecked = `{"conditions": [{"type": "QuotaReserved", "status": "True", "message": "reserved"}],
			"admissionChecks": [{"name": "a", "state": "Ready"}, {"name": "b", "state": "Pending", "message": "no node yet"}]}`
	)
	unreserved := func(message string) string {
		return fmt.Sprintf(`{"conditions": [{"type": "Admitted", "status": "False"}, {"type": "QuotaReserved", "status": "False", "message": %q}]}`, message)
	}
	for name, c := range map[string]struct {
		version, status, want string
		blocked               bool
	}{
		"uncovered resource": {"v1beta2", unreserved(uncovered), ": " + uncovered, true},
		"older Kueue":        {"v1beta1", unreserved(full), ": " + full, false},
		"admission check":    {"v1beta2", unchecked, ": the admission check b is Pending: no node yet", false},
		"not yet considered": {"v1beta2", "{}", "", false},
		"no Kueue":           {"none", "", ": Kueue is not installed", false},
		"no right":           {"v1beta2", "", ": see kubectl describe workloads, which the provisioner may not list", false},
	} {
		jobs, err := kueueServer(t, c.version, c.status).Jobs(t.Context())
		if err != nil || len(jobs) != 1 {
			t.Fatal(name, jobs, err)
		}
		if got := jobs[0]; got.Reason != "Kueue has not admitted it from the queue q"+c.want || (got.Obstacle != nil) != c.blocked {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

package jobs

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/rest"

	"skerry.internal/cmd/skerry-kube/internal/kubeapi"
	"skerry.internal/config"
	"skerry.internal/internal/adapter/provision"
)

func TestSubmitKeepsTheTokenOutOfTheJob(t *testing.T) {
	var created sync.Map
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		created.Store(path.Base(r.URL.Path), string(body))
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"metadata": {"uid": %q}}`, path.Base(r.URL.Path))
	}))
	defer server.Close()
	body := func(resource string) string {
		text, _ := created.Load(resource)
		return text.(string)
	}
	pool := &Pool{TimeLimit: config.Duration(time.Hour), Job: "spec: {template: {spec: {containers: [{name: runnerd}]}}}"}
	pool.Labels = map[string]string{"note": "$(HOME)"}
	cfg := Config{Owner: "owner", Pools: map[string]*Pool{"a": pool}}
	api, err := kubeapi.New(rest.Config{Host: server.URL}, "lab")
	if err := errors.Join(err, cfg.Validate()); err != nil {
		t.Fatal(err)
	}
	site, pilots := NewSite(cfg, api), []provision.Pilot{{Name: "a-pilot-1", JoinToken: "hidden", Avoid: []string{"n7"}}}
	if _, err := site.Submit(t.Context(), "a", pilots); err != nil {
		t.Fatal(err)
	}
	job, secret := decode[batchv1.Job](t, body("jobs")), decode[corev1.Secret](t, body("secrets"))
	if strings.Contains(body("jobs"), "hidden") || string(secret.Data[tokenKey]) != "hidden" || secret.OwnerReferences[0].UID != "jobs" || job.OwnerReferences[0].UID != "owner" {
		t.Errorf("created %s and %s", body("jobs"), body("secrets"))
	}
	if pod := job.Spec.Template.Spec; *job.Spec.BackoffLimit != 0 || *pod.TerminationGracePeriodSeconds != 305 || !slices.Contains(pod.Containers[0].Args, "--label=note=$$(HOME)") {
		t.Errorf("created %s", body("jobs"))
	}
	if !strings.Contains(body("jobs"), `"operator":"NotIn","values":["n7"]`) {
		t.Errorf("the pod does not avoid a failed node: %s", body("jobs"))
	}

	site.listed = map[string]sighting{job.Name: {job: job}}
	pool.Max = new(uint32(5))
	if site.Outdated("a", []string{job.Name}) {
		t.Error("a larger pool costs a queued Job its place")
	}
	pool.Devices = new(uint32(1))
	if !site.Outdated("a", []string{job.Name}) {
		t.Error("a Job with other devices is not outdated")
	}
}

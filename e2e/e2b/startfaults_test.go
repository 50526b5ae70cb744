package e2b

import (
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestE2BStartFaultsAreNotTheRequests(t *testing.T) {
	t.Parallel()
	registry := imagetest.StartFaultyRegistry(t)
	a := devtest.NewE2B(t, strings.Replace(registry.Config(), "{", "{retry_for: 3s, ", 1), "")
	body := `{"templateID":"` + registry.Push(t, "box:1", imagetest.Bash(t)) + `"}`
	registry.Set(imagetest.Refuse)
	devtest.WantTexts(t, control(a, 500, "POST /sandboxes", body), ending.ImageUnavailable, "connection refused")

	dir := a.D.Dir + "/data/runner/instances"
	devtest.MountFaultyDisk(t, dir)
	if out, err := exec.Command("chattr", "+i", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	registry.Set(imagetest.RetryAfter) // the start then fails after StartInstance has returned
	defer time.AfterFunc(1500*time.Millisecond, func() { registry.Set(imagetest.NoFault) }).Stop()
	devtest.WantTexts(t, control(a, 500, "POST /sandboxes", body), ending.RunnerError)
	a.D.Said(`(?s)cause=runner_error.*cause=runner_error`)
	if left := devtest.Succeed(t, a.API().ListInstances, &skerryv1.ListInstancesRequest{}).Instances; len(left) > 0 {
		t.Errorf("%v remain", left)
	}
}

func TestI12AnotherEpisodeDoesNotHideAnAbandonedStart(t *testing.T) {
	t.Parallel()
	a := devtest.NewE2B(t, "instances: {max: 1}", "")
	const body = `{"metadata":{"task":"7"}}`
	faults := func() uint64 {
		history := rpc.NewInstanceHistoryServiceClient(a.HTTP())
		return uint64(devtest.Succeed(t, history.ListInstanceHistory, &skerryv1.ListInstanceHistoryRequest{}).Faults)
	}
	occupant := create(a, "{}")
	a.D.Eventually("a start is given up", func() bool {
		req, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, a.Base()+"/sandboxes", strings.NewReader(body))
		req.Header.Set("X-API-Key", a.Token)
		if res, err := (&http.Client{Timeout: 2 * time.Second}).Do(req); err == nil {
			t.Fatalf("a full runner responded with %s", res.Status)
		}
		return faults() > 0
	})
	control(a, http.StatusNoContent, "DELETE /sandboxes/"+occupant.SandboxID, "")
	create(a, body)
	if faults() == 0 {
		t.Error("the history has lost the fault")
	}
}

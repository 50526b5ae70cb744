package e2b

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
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

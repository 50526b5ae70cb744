package devices

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func shell(o *skerryv1.RunOptions) *skerryv1.RunShellRequest {
	return &skerryv1.RunShellRequest{Command: "true", Options: o}
}

func TestACommandThatOnlyTheVisitedRunnerRefusesWaitsForTheReturn(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", chips(2, "")+"max_grace: 1m\n", "npu: {drivers: [fake], fake: 2, per_agent: 1}\nmax_grace: 0s\n")
	ann := s.agentOn("ann", "r1")
	release := s.hold("r1", 2)
	job := s.stay(ann)
	release()

	twoChips := ann.Start(t, "cat mine", onChips(2))
	graceful := ann.Start(t, "cat mine", &skerryv1.RunOptions{Grace: "30s", Background: true})

	// The home would refuse these too.
	run := ann.Executions.RunShell
	devtest.Refuse(t, run, shell(&skerryv1.RunOptions{TimeoutS: 1 << 30, Background: true}), problem.LimitExceeded, "timeoutS")
	devtest.Refuse(t, run, shell(&skerryv1.RunOptions{CheckpointEvery: "1ms", Background: true}), problem.InvalidArgument, "checkpointEvery")
	devtest.Refuse(t, run, shell(&skerryv1.RunOptions{Grace: "2m", Background: true}), problem.LimitExceeded, "grace")

	s.Cancel(ann.Client, job.Id)
	s.wantRun(ann, twoChips, "r1", "ann\n")
	s.wantRun(ann, graceful, "r1", "ann\n")
}

// withPinnedModel configures a runner with one chip and the workload "pinned", which accepts only the model "good".
func withPinnedModel(t *testing.T, content string) string {
	t.Helper()
	const manifest = `
id: pinned
label: Pinned
description: Prints its model.
argv: [/bin/cat, "${asset:model}"]
chips: {min: 1, max: 1, default: 1}
time_limit: 1m
assets: [{name: model, description: the model, sha256: "%x"}]
`
	dir := t.TempDir()
	devtest.WriteFile(t, filepath.Join(dir, "pinned.yaml"), fmt.Sprintf(manifest, sha256.Sum256([]byte("good"))))
	model := devtest.WriteFile(t, filepath.Join(dir, "model.bin"), content)
	if err := os.Chmod(model, 0o644); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("npu: {drivers: [fake], fake: 1, workloads: %q, assets: {model: %q}}\n", dir, model)
}

func TestAWaitNamesTheRunnerThatHasRefusedTheCommand(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", withPinnedModel(t, "good"), withPinnedModel(t, "other"))
	ann := s.agentOn("ann", "r1")
	release := s.hold("r1", 1)
	visit := s.stay(ann)
	job := ann.Submit(t, &skerryv1.SubmitJobRequest{WorkloadId: "pinned"}).Execution
	s.Cancel(ann.Client, visit.Id)
	if e := s.awaitReason(ann, job.Id, "runner r2 has refused it"); !strings.Contains(e.WaitingFor, "asset model") {
		t.Errorf("it waits for %s", e.WaitingFor)
	}
	release()
	s.wantRun(ann, job, "r1", "good")
}

//skerry:test exempt=away: its command must wait until the test frees a chip, and the added runner has free ones
func TestACommandWhoseEnvironmentWasDeletedDoesNotWaitForItsHome(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", chips(1, "")+noIndex, chips(1, "")+noIndex)
	mover, ann := s.agentOn("ann", "r1"), s.Keeper("ann")
	env := ann.MakeEnvironment(t)
	s.hold("r1", 1)
	release := s.hold("r2", 1)
	e := ann.Start(t, "true", &skerryv1.RunOptions{Npu: 1, EnvironmentId: env, Background: true})
	s.awaitReason(mover, e.Id, "devices on r1 or r2")
	devtest.Succeed(t, ann.Env.DeleteEnvironment, &skerryv1.DeleteEnvironmentRequest{EnvironmentId: env})
	release()
	if v := s.awaitState(mover, e.Id, skerryv1.StateFailed).GetVerdict(); v.GetReason() != problem.NotFound {
		t.Errorf("it ended with %v", v)
	}
}

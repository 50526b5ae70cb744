package devices

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// starterIndex returns the configuration of a runner that can build python-base.
func starterIndex(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range []string{"numpy", "pandas", "scipy", "matplotlib"} {
		file, content := devtest.PureWheel(name, "1.0")
		if err := os.WriteFile(filepath.Join(dir, file), content, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return fmt.Sprintf("sandbox: {read_only: [%q]}\nenvironments: {offline: true, find_links: [%[1]q]}\n", dir)
}

//skerry:test slow
func TestAStarterBaseIsTheHomesDuringAVisit(t *testing.T) {
	index := starterIndex(t)
	s := newSite(t, "", chips(0, "")+index, chips(1, "")+index)
	client, token := s.Agent("ann")
	mover, ann := &devtest.Mover{Client: client}, s.Keeper("ann")
	mover.On(t, "r1", "true")
	job := s.stay(mover)

	// A copy needs the workspace at home, even before the base is built. The build itself does not.
	copyOfBase := &skerryv1.CreateEnvironmentRequest{Name: "copy", Base: "python-base"}
	devtest.Refuse(t, ann.Env.CreateEnvironment, copyOfBase, problem.WorkspaceBusy, "visiting")
	s.wantRefusal(mover, &skerryv1.RunOptions{EnvironmentId: "python-base", Join: job.Id}, `runner "r1"`)
	base := devtest.Succeed(t, ann.Env.CreateEnvironment, &skerryv1.CreateEnvironmentRequest{Name: "python-base"})
	ann.Ended(base.Revision)
	listed := devtest.Succeed(t, ann.Env.ListEnvironments, &skerryv1.ListEnvironmentsRequest{}).Environments
	if len(listed) != 1 || listed[0].Id != base.Environment.Id || listed[0].Runner != "r1" {
		t.Fatalf("during the visit, the agent sees %v", listed)
	}

	const use = "python -c 'import numpy'"
	s.Machines(t, token).Start(&skerryv1.InstanceSpec{EnvironmentId: "python-base"}).Prints(use, "")
	onChip := &skerryv1.RunOptions{Npu: 1, EnvironmentId: "python-base"}
	s.wantRefusal(mover, onChip, "shared environment python-base")
	_, err := mover.TryShell(t, use, onChip)
	devtest.WantTexts(t, problem.Of(err).GetRemedy(), "create your own environment with python-base as its base")
	s.wantRefusal(mover, &skerryv1.RunOptions{Npu: 2, EnvironmentId: "python-base"}, "no accelerators")

	waiting := mover.Start(t, use, &skerryv1.RunOptions{EnvironmentId: "python-base", Background: true, Concurrent: new(true)})
	s.Cancel(mover.Client, job.Id)
	s.wantRun(mover, waiting, "r1", "")
	ann.Ended(devtest.Succeed(t, ann.Env.CreateEnvironment, copyOfBase).Revision)
	s.wantRun(mover, mover.Start(t, use, &skerryv1.RunOptions{Npu: 1, EnvironmentId: "copy"}), "r2", "")
}

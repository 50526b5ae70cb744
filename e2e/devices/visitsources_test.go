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

// wheelDirectory returns a directory with one version of the package tool.
func wheelDirectory(t *testing.T, version string) string {
	t.Helper()
	dir := t.TempDir()
	file, content := devtest.PureWheel("tool", version)
	if err := os.WriteFile(filepath.Join(dir, file), content, 0o644); err != nil {
		t.Fatal(err)
	}
	return dir
}

const printTool = "python -c 'import tool; print(tool.VALUE)'"

//skerry:test slow
func TestAChangeDuringAVisitGetsTheHomesPackages(t *testing.T) {
	atHome, visited := wheelDirectory(t, "1.0"), wheelDirectory(t, "2.0")
	sources := func(dir string) string {
		return fmt.Sprintf("sandbox: {read_only: [%q, %q]}\nenvironments: {offline: true, find_links: [%q]}\n", atHome, visited, dir)
	}
	s := newSite(t, "", chips(1, "")+sources(atHome), chips(1, "")+sources(visited))
	mover, ann := s.agentOn("ann", "r1"), s.Keeper("ann")
	create := &skerryv1.CreateEnvironmentRequest{Name: "science", Language: "python", IdempotencyKey: "create"}
	made := devtest.Succeed(t, ann.Env.CreateEnvironment, create)
	ann.Ended(made.Revision)
	s.hold("r1", 1)
	job := s.stay(mover)

	install := &skerryv1.InstallPackagesRequest{EnvironmentId: "science", Packages: []string{"tool"}, IdempotencyKey: "install"}
	devtest.Refuse(t, ann.Env.InstallPackages, install, problem.WorkspaceBusy, "its configuration differs from that of r1")
	s.Cancel(mover.Client, job.Id)
	ann.Ended(devtest.Succeed(t, ann.Env.InstallPackages, install).Revision)
	s.wantRun(mover, mover.Start(t, printTool, &skerryv1.RunOptions{Npu: 1, EnvironmentId: "science"}), "r2", "1.0\n")

	s.stay(mover)
	if again := devtest.Succeed(t, ann.Env.CreateEnvironment, create); again.Revision.Id != made.Revision.Id {
		t.Errorf("the repeated call has made %v", again.Revision)
	}
}

//skerry:test slow
func TestADirectoryOfWheelsIsEachHostsOwnUntilItIsDeclaredShared(t *testing.T) {
	sources := fmt.Sprintf("sandbox: {read_only: [%q]}\nenvironments: {offline: true, find_links: [%[1]q], shared_id: ''}\n", wheelDirectory(t, "1.0"))
	s := newSite(t, "", chips(0, "")+sources, chips(1, "")+sources)
	mover, ann := s.agentOn("ann", "r1"), s.Keeper("ann")
	job := s.stay(mover)
	create := &skerryv1.CreateEnvironmentRequest{Name: "science", Language: "python", Packages: []string{"tool"}}
	refusal := problem.Of(devtest.CallErr(ann.Env.CreateEnvironment, create))
	if refusal.GetReason() != problem.WorkspaceBusy || !refusal.GetRetryable() {
		t.Fatalf("got %v", refusal)
	}
	devtest.WantTexts(t, refusal.GetRemedy(), "environments.shared_id")

	for _, runner := range []string{"r1", "r2"} {
		s.RestartAfter(runner, `sed -i "s/shared_id: ''/shared_id: nfs/" `+runner+".yaml")
	}
	ann.Ended(devtest.Succeed(t, ann.Env.CreateEnvironment, create).Revision)
	s.wantRun(mover, mover.Start(t, printTool, &skerryv1.RunOptions{Join: job.Id, EnvironmentId: "science"}), "r2", "1.0\n")
}

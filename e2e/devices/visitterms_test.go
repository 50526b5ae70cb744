package devices

import (
	"strings"
	"testing"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

//skerry:test slow
func TestAnAcceptedCommandKeepsItsTermsIfTheHomeLosesAChip(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", chips(2, "")+"limits: {open_files: 300}\n", chips(2, "")+"limits: {open_files: 400}\n")
	ann := s.agentOn("ann", "r1")
	s.hold("r1", 1)
	release := s.hold("r2", 1)
	e := ann.Start(t, "ulimit -n", onChips(2))
	s.awaitReason(ann, e.Id, "devices")
	s.RestartAfter("r1", "sed -i 's/fake: 2/fake: 1/' r1.yaml")
	s.Eventually("r1 has one chip", func() bool {
		devices := s.RunnerNamed("r1").GetDevices()
		return len(devices) == 1 && devices[0].Count == 1
	})
	release()
	s.wantRun(ann, e, "r2", "300\n")
}

func TestACommandVisitsNoRunnerWithLessMemoryThanItsLimit(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", chips(1, "")+"limits: {memory: 1G}\n", chips(1, "")+"resources: {memory: 128M}\n")
	ann := s.agentOn("ann", "r1")
	release := s.hold("r1", 1)
	e := ann.Start(t, "true", onChips(1))
	s.awaitReason(ann, e.Id, "resources.memory")
	release()
	s.wantRun(ann, e, "r1", "")
}

func TestAWorkspaceVisitsNoRunnerThatServesItsSecretPaths(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", chips(0, ""), chips(1, "")+"allow_secret_paths: true\n")
	s.wantRefusal(s.agentOn("ann", "r1"), onChips(1), "allow_secret_paths")
}

func TestAVisitorCreatesNoEnvironmentThatItsHomeCannotKeep(t *testing.T) {
	t.Parallel()
	s := newSite(t, "", chips(0, "")+"environments: {enabled: false}\n", chips(1, "")+"environments: {offline: true}\n")
	ann := s.agentOn("ann", "r1")
	_, token := s.Agent("ann")
	wantRefusal := func() {
		t.Helper()
		create := connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Name: "science", Language: "python"})
		_, err := rpc.NewEnvironmentServiceClient(s.Connection(token)).CreateEnvironment(t.Context(), create)
		if err == nil || !strings.Contains(err.Error(), `runner "r1" keeps no environments`) {
			t.Fatalf("got %v", err)
		}
	}
	wantRefusal()
	s.awaitState(ann, ann.Start(t, "sleep 600", onChips(1)).Id, skerryv1.StateRunning)
	wantRefusal()
}

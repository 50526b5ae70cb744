package devices

import (
	"fmt"
	"path/filepath"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAPolicyForTheRunnersOwnHostKeepsACommandAtHome(t *testing.T) {
	t.Parallel()
	const network = `network:
  policies:
    local: {allow: ["127.0.0.1:9"], public: true}
    fabric: {host: true, interface: lo, public: true}
    cache: {allow: ["[::1]:9"], public: true, shared_id: cache}
`
	s := newSite(t, "", chips(1, "")+network, chips(1, "")+network)
	ann := s.agentOn("ann", "r1")
	release := s.hold("r1", 1)
	for _, policy := range []string{"local", "fabric"} {
		e := ann.Start(t, "true", &skerryv1.RunOptions{Npu: 1, Network: policy, Background: true})
		s.awaitReason(ann, e.Id, "network.policies."+policy+".shared_id")
		s.Cancel(ann.Client, e.Id)
	}
	s.wantRun(ann, ann.Start(t, "true", &skerryv1.RunOptions{Npu: 1, Network: "cache"}), "r2", "")
	release()
}

func TestAnAssetThatIsNotPinnedKeepsAJobAtHome(t *testing.T) {
	t.Parallel()
	dir, _ := volumeAt(t, "")
	asset := devtest.WriteFile(t, filepath.Join(dir, "weights"), "1\n")
	manifests := t.TempDir()
	devtest.WriteFile(t, filepath.Join(manifests, "w.yaml"),
		"id: w.v1\nlabel: W\ndescription: Does nothing.\nargv: [/bin/true]\nchips: {count: 1}\ntime_limit: 1m\nassets: [{name: weights}]\n")
	runner := func(sharedID string) string {
		return fmt.Sprintf("npu: {drivers: [fake], fake: 1, workloads: %q, assets: {weights: %q}, shared_id: %q}\n", manifests, asset, sharedID)
	}
	s := newSite(t, "", runner("v2"), runner(""))
	ann := s.agentOn("ann", "r1")
	s.hold("r1", 1)
	e := ann.Submit(t, &skerryv1.SubmitJobRequest{WorkloadId: "w.v1"}).Execution
	s.awaitReason(ann, e.Id, "npu.shared_id")
	s.RestartAfter("r2", `sed -i 's/shared_id: ""/shared_id: v2/' r2.yaml`)
	s.wantRun(ann, e, "r2", "")
}

func TestACommandVisitsNoRunnerWithLessDiskOrFewerChipsForAnAgent(t *testing.T) {
	t.Parallel()
	for key, other := range map[string]string{
		"store.disk_limit": chips(2, "") + "store: {disk_limit: 100GiB}\n",
		"npu.per_agent":    "npu: {drivers: [fake], fake: 2, per_agent: 1}\n",
	} {
		t.Run(key, func(t *testing.T) {
			s := newSite(t, "", chips(2, ""), other)
			ann := s.agentOn("ann", "r1")
			release := s.hold("r1", 1)
			e := ann.Start(t, "true", onChips(2))
			s.awaitReason(ann, e.Id, key)
			release()
			s.wantRun(ann, e, "r1", "")
		})
	}
}

func TestAllRanksHaveTheTimeLimitOfTheHome(t *testing.T) {
	t.Parallel()
	const fabric = "network: {policies: {fabric: {host: true, interface: lo, public: true}}}\n"
	const short = "default_timeout: 1s\n"
	s := newSite(t, "", chips(1, "")+fabric, chips(1, "")+fabric+short)
	ann := s.agentOn("ann", "r1")
	gang := ann.Start(t, "sleep 2", &skerryv1.RunOptions{Npu: 1, Nodes: 2, Network: "fabric", Background: true})
	if gang = ann.Wait(t, gang.Id); gang.State != skerryv1.StateCompleted {
		t.Errorf("it ended with %v", gang.GetVerdict())
	}
}

func TestAllRanksHaveTheSameSharedVolume(t *testing.T) {
	t.Parallel()
	const fabric = "network: {policies: {fabric: {host: true, interface: lo, public: true}}}\n"
	_, volume := volumeAt(t, "shared_id: nfs")
	shared := chips(1, "") + fabric + "volumes: {lab: " + volume + "}\n"
	s := newSite(t, "", shared, shared, ownLab(t, 1, "")+fabric)
	ann := s.agentOn("ann", "r1")
	onNodes := func(count uint32) *skerryv1.RunOptions {
		return &skerryv1.RunOptions{Npu: 1, Nodes: count, Network: "fabric", Volumes: []string{"lab"}, Background: true}
	}
	s.wantRun(ann, ann.Start(t, "touch /data/lab/step", withLab("r1")), "r1", "")
	s.wantRefusal(ann, onNodes(3), "volumes.lab.shared_id")
	for _, busy := range []string{"r1", "r2"} {
		release := s.hold(busy, 1)
		gang := ann.Start(t, "test -e /data/lab/step", onNodes(2))
		s.awaitReason(ann, gang.Id, "are kept for it")
		release()
		if gang = ann.Wait(t, gang.Id); gang.State != skerryv1.StateCompleted {
			t.Errorf("with %s busy, it ended with %v", busy, gang.GetVerdict())
		}
	}
}

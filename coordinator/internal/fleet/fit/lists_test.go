package fit

import (
	"slices"
	"strings"
	"testing"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// fitting returns work that needs something of everything, and a runner that has just enough.
func fitting() (*Host, *Work) {
	web := []string{"web"}
	h := &Host{Nodes: 2, Longest: time.Minute,
		Runner: Runner{Name: "a", Up: true, Labels: map[string]string{"zone": "b"}, Tier: "userns", Environments: []string{"py"}, Volumes: []string{"u", "v"},
			Devices: map[string]Devices{skerryv1.DeviceNPU: {Count: 2}}, Capacity: &skerryv1.Capacity{MaxCpus: 4, MaxMemory: 1 << 30}},
		Instances: &skerryv1.InstanceReport{Summary: &skerryv1.RunnerInstances{Architecture: "amd64"}, Networks: web},
		Gangs:     &skerryv1.GangReport{Networks: web}}
	w := WorkOf(&skerryv1.Held{Selector: []string{"zone=b"}, Npus: 2, Cpus: 4, Memory: 1 << 30, Volumes: []string{"u", "v"}, Nodes: 2, TimeoutS: 60}, []string{"a"})
	w.Tier, w.Environment, w.Network, w.Granted = "userns", "py", "web", true
	w.Architecture = "amd64"
	return h, w
}

func TestLists(t *testing.T) {
	lists := map[string]List{"Workspace": Workspace, "Instance": Instance, "InstanceStart": InstanceStart, "Rank": Rank, "RankStart": RankStart, "Pool": Pool}
	// rejects maps lists to the start of their message. The other lists must pass.
	type rejects map[string]string
	for name, c := range map[string]struct {
		change func(*Host, *Work)
		reason Reason
		want   rejects
	}{
		"fits": {func(*Host, *Work) {}, "", nil},
		"scope": {func(h *Host, _ *Work) { h.Name = "b" }, OutOfScope,
			rejects{"Workspace Instance Rank": "the token allows only a", "Pool": "the token does not allow its pilots"}},
		"project":      {func(h *Host, w *Work) { h.Projects, w.Project = []string{"bio"}, "phys" }, Project, rejects{"Pool": "it is not open to project"}},
		"all projects": {func(h *Host, w *Work) { h.Projects, w.Project = []string{"*"}, "phys" }, "", nil},
		"down": {func(h *Host, _ *Work) { h.Up = false }, Down,
			rejects{"Workspace Instance": "it is not connected", "RankStart": "it has not reported"}},
		"no inventory": {func(h *Host, _ *Work) { h.Capacity = nil }, Down, rejects{"RankStart": "it has not reported"}},
		"storage":      {func(h *Host, _ *Work) { h.Storage = true }, Storage, rejects{"Workspace Instance Rank": "it only stores data"}},
		"pilot":        {func(h *Host, _ *Work) { h.Pilot = true }, Pilot, rejects{"Workspace Instance": "it gets its work from its pool's queue"}},
		"pooled pilot": {func(h *Host, _ *Work) { h.Pilot, h.Pooled = true, true }, "", nil},
		"cordoned": {func(h *Host, _ *Work) { h.Schedule = "cordoned" }, Cordoned,
			rejects{"Workspace RankStart": "it takes no new workspaces", "Instance": "it is cordoned"}},
		"drained":      {func(h *Host, _ *Work) { h.Schedule = "drained" }, Draining, rejects{"Workspace Instance RankStart": "it is drained and takes no work"}},
		"unhealthy":    {func(h *Host, _ *Work) { h.LaunchProblem = "full" }, Unhealthy, rejects{"Workspace InstanceStart RankStart": "full"}},
		"no instances": {func(h *Host, _ *Work) { h.Instances.Summary.Problem = "off" }, Unhealthy, rejects{"InstanceStart": "off"}},
		"occupied":     {func(h *Host, _ *Work) { h.Occupied = true }, Occupied, rejects{"Workspace": "the agent has a workspace there already"}},
		"old": {func(h *Host, _ *Work) { h.Instances, h.Gangs = nil, nil }, TooOld,
			rejects{"InstanceStart": "it is too old for instances", "Rank": "it is too old for gangs"}},
		"label before NPUs": {func(h *Host, _ *Work) { h.Labels, h.Devices = nil, nil }, Label,
			rejects{"Workspace Instance Rank": "it does not match zone=b: its zone is not set", "Pool": "its labels do not match"}},
		"tier": {func(h *Host, _ *Work) { h.Tier = "" }, Tier, rejects{"Workspace": "its sandbox is none, weaker than userns"}},
		"NPUs": {func(_ *Host, w *Work) { w.NPU++ }, NPU,
			rejects{"Workspace Instance Rank": "it offers 2 NPUs, 3 needed", "Pool": "its pilots have too few NPUs (at most 2)"}},
		"environment": {func(h *Host, _ *Work) { h.Environments = nil }, Environment, rejects{"Workspace": `it does not have environment "py"`}},
		"memory": {func(_ *Host, w *Work) { w.Needs.Memory++ }, Resources,
			rejects{"Workspace Rank": "memory: over", "InstanceStart": "spec.memory: over", "Pool": "its pilots have too few CPUs or too little memory (at most 4 CPUs and 1024MiB)"}},
		"volumes": {func(h *Host, _ *Work) { h.Volumes = nil }, Volume,
			rejects{"InstanceStart": "it lacks the volumes u, v", "Rank": `it has no volume "u" for your project`, "Pool": "its pilots lack a volume"}},
		"private network": {func(_ *Host, w *Work) { w.Granted = false }, Network,
			rejects{"InstanceStart": `it has no network policy "web"`, "Rank": `it has no host network policy "web"`}},
		"public network": {func(h *Host, w *Work) {
			w.Granted, h.Instances.PublicNetworks, h.Gangs.PublicNetworks = false, h.Instances.Networks, h.Gangs.Networks
		}, "", nil},
		"architecture": {func(h *Host, _ *Work) { h.Instances.Summary.Architecture = "arm64" }, Architecture, rejects{"Instance": "it is arm64, and the image is for amd64, which it does not emulate (images.emulate)"}},
		"nodes":        {func(_ *Host, w *Work) { w.Nodes++ }, Nodes, rejects{"Pool": "its jobs have too few nodes (at most 2)"}},
		"time":         {func(_ *Host, w *Work) { w.Timeout++ }, Time, rejects{"Pool": "its allocations are shorter"}},
	} {
		t.Run(name, func(t *testing.T) {
			h, w := fitting()
			c.change(h, w)
			for kind, list := range lists {
				var want Rejection
				for kinds, message := range c.want {
					if slices.Contains(strings.Fields(kinds), kind) {
						want = Rejection{h.Name, c.reason, message}
					}
				}
				if got := list.Reject(h, w); got.Reason != want.Reason || !strings.HasPrefix(got.Message, want.Message) {
					t.Errorf("%s: got %v, want %v", kind, got, want)
				}
			}
		})
	}
}

func TestGangCountsARunnerThatIsDownByItsLabels(t *testing.T) {
	_, w := fitting()
	for zone, want := range map[string]bool{"b": true, "c": false} {
		if got := Rank.Fits(&Host{Runner: Runner{Name: "a", Labels: map[string]string{"zone": zone}}}, w); got != want {
			t.Errorf("zone %s: got %v", zone, got)
		}
	}
}

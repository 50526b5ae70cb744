package visit

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"skerry.internal/internal/api/resources"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// These precede a name in the keys of SettingsReport.content.
const (
	PolicyPrefix   = "network.policies."
	VolumePrefix   = "volumes."
	ProjectPrefix  = "projects."
	WorkloadPrefix = "npu.workloads."
)

// OwnersKey stands for the host users that a runner gives to agents without a project's user.
const OwnersKey = "agent_uids"

// InvalidManifestKey is in the report of a runner that has left out a workload's manifest. No workload has this id, so no command observes it.
const InvalidManifestKey = WorkloadPrefix + "(invalid)"

// SecretPathsKey decides which files of a workspace the API serves. A report has it only if it is true.
const SecretPathsKey = "allow_secret_paths"

// Command is what a command asks for. It gets the home's settings for each zero amount.
type Command struct {
	Project string `json:"project,omitempty"`
	// Network is the policy that it names. A job has none besides its workload's.
	Network  string   `json:"network,omitempty"`
	Workload string   `json:"workload,omitempty"`
	Volumes  []string `json:"volumes,omitempty"`
	Chips    bool     `json:"chips,omitempty"`
	Image    bool     `json:"image,omitempty"`
	// Gang is set if it uses several nodes.
	Gang bool `json:"gang,omitempty"`

	Timeout time.Duration `json:"timeout,omitempty"`
	Grace   time.Duration `json:"grace,omitempty"`
	CPUs    float64       `json:"cpus,omitempty"`
	Memory  int64         `json:"memory,omitempty"`
	Shm     int64         `json:"shm,omitempty"`
}

// Terms returns what a runner needs to treat the command as its home would. content is from the home's report.
func (c Command) Terms(home string, settings *skerryv1.CommandSettings, content map[string]string) *skerryv1.HomeTerms {
	terms := &skerryv1.HomeTerms{Runner: home, Settings: settings, Content: map[string]string{}}
	for key, digest := range content {
		if c.observes(key, settings) {
			terms.Content[key] = digest
		}
	}
	return terms
}

// Obstacle says why another runner cannot give the command what its home would, and which key removes
// the difference. It returns "" if the runner can.
func (c Command) Obstacle(home *skerryv1.HomeTerms, there *skerryv1.SettingsReport) string {
	if there == nil {
		return "it is too old to apply the settings of " + home.GetRunner() + "; upgrade it"
	}
	return cmp.Or(c.OtherContent(home, there.GetContent()), c.localOwner(home), c.passedMaximum(home.GetSettings(), there.GetMaximums()))
}

// OtherContent is the part of Obstacle about the keys that must be equal. content is from the other runner's report.
func (c Command) OtherContent(home *skerryv1.HomeTerms, content map[string]string) string {
	return cmp.Or(c.unequalKeys(home, content), c.otherHost(home, content), c.otherImage(home, content))
}

func (c Command) policy(settings *skerryv1.CommandSettings) string {
	if c.Workload != "" {
		return skerryv1.NetworkNone
	}
	return cmp.Or(c.Network, settings.GetDefaultNetwork(), skerryv1.NetworkNone)
}

func (c Command) observes(key string, settings *skerryv1.CommandSettings) bool {
	network := c.policy(settings)
	switch {
	case strings.HasPrefix(key, ownPrefix):
		return !c.Gang && c.observes(userOf(key), settings)
	case strings.HasPrefix(key, ChangePrefix):
		return false
	case strings.HasPrefix(key, PolicyPrefix):
		return key == PolicyPrefix+network
	case strings.HasPrefix(key, "network."):
		return network != skerryv1.NetworkNone || c.Workload != ""
	case strings.HasPrefix(key, VolumePrefix):
		return slices.Contains(c.Volumes, key[len(VolumePrefix):])
	case key == OwnersKey:
		return len(c.Volumes) > 0 && settings.GetOwner().GetOfAgent()
	case strings.HasPrefix(key, ProjectPrefix):
		return key == ProjectPrefix+c.Project
	case strings.HasPrefix(key, WorkloadPrefix):
		return key == WorkloadPrefix+c.Workload
	case strings.HasPrefix(key, "npu."):
		return c.Chips
	case strings.HasPrefix(key, "images."), key == "sandbox.images", strings.HasPrefix(key, ListedImagePrefix):
		return c.Image
	}
	return true
}

func (c Command) unequalKeys(home *skerryv1.HomeTerms, there map[string]string) string {
	const named = 5
	var unequal []string
	for key := range maps.Keys(union(home.GetContent(), there)) {
		mayBeMissing := strings.HasPrefix(key, ownPrefix) || strings.HasPrefix(key, imagePrefix)
		if home.GetContent()[key] != there[key] && c.observes(key, home.GetSettings()) && !mayBeMissing {
			unequal = append(unequal, key)
		}
	}
	slices.Sort(unequal)
	for _, key := range unequal {
		if name, isVolume := strings.CutPrefix(key, VolumePrefix); isVolume {
			return volumeObstacle(name, home, there)
		}
	}
	if len(unequal) == 0 {
		return ""
	}
	if obstacle := otherInherited(unequal, home.GetRunner(), home.GetContent(), there); obstacle != "" {
		return obstacle
	}
	keys := strings.Join(unequal[:min(len(unequal), named)], ", ")
	return fmt.Sprintf("its configuration differs from that of %s; an admin can make these keys equal: %s", home.GetRunner(), keys)
}

func volumeObstacle(name string, home *skerryv1.HomeTerms, there map[string]string) string {
	a, b := volumeIn(home.GetContent(), name), volumeIn(there, name)
	if a.Storage != b.Storage || a.Writable != b.Writable || a.Daemon == b.Daemon {
		return OtherVolume(name, home.GetRunner())
	}
	return fmt.Sprintf("its daemon has another user or other groups than that of %s, which decides the access to volume %s; an admin can start both as the same user",
		home.GetRunner(), name)
}

// OtherVolume is the obstacle of a volume that is not known to be the home's.
func OtherVolume(name, home string) string {
	return fmt.Sprintf("its volume %s may not be that of %s; if it is, an admin can give the runners the same volumes.%[1]s.shared_id and writable", name, home)
}

func union(a, b map[string]string) map[string]string {
	both := make(map[string]string, len(a)+len(b))
	maps.Copy(both, a)
	maps.Copy(both, b)
	return both
}

func (c Command) localOwner(home *skerryv1.HomeTerms) string {
	if len(c.Volumes) == 0 || !home.GetSettings().GetOwner().GetLocal() {
		return ""
	}
	return OtherOwner(c.Project, home.GetRunner())
}

// OtherOwner is the obstacle of a command that could not use its files on a shared volume.
func OtherOwner(project, home string) string {
	return fmt.Sprintf("the agent may have another UID there than on %s, which decides its access to volumes; an admin can set projects.%s.user on both runners",
		home, cmp.Or(project, "NAME"))
}

// passedMaximum keeps a visitor within the runner's CommandMaximums.
func (c Command) passedMaximum(s *skerryv1.CommandSettings, most *skerryv1.CommandMaximums) string {
	timeout := cmp.Or(c.Timeout, s.GetDefaultTimeout().AsDuration())
	cpus, memory, shm := cmp.Or(c.CPUs, s.GetCpus()), cmp.Or(c.Memory, s.GetMemory()), cmp.Or(c.Shm, s.GetShmBytes())
	switch {
	case passes(timeout, most.GetTimeout().AsDuration()):
		return tooLow("time limit", most.GetTimeout().AsDuration(), "set a shorter timeout, or an admin can raise its max_timeout")
	case c.Grace > most.GetRequestedGrace().AsDuration():
		return tooLow("grace time", most.GetRequestedGrace().AsDuration(), "an admin can raise its max_grace")
	case c.Grace == 0 && s.GetGrace().AsDuration() > most.GetGrace().AsDuration():
		return tooLow("grace time", most.GetGrace().AsDuration(), "an admin can raise its max_grace")
	case passes(cpus, most.GetCpus()):
		return tooLow("CPU limit", most.GetCpus(), "request cpus, or an admin can raise its limits.cpus")
	case passes(memory, most.GetMemory()):
		return tooLow("memory limit", resources.Size(most.GetMemory()), "request memory, or an admin can raise its limits.memory")
	case passes(shm, most.GetShmBytes()):
		return tooLow("/dev/shm", resources.Size(most.GetShmBytes()), "request shm, or an admin can raise its resources.max_shm")
	case passes(s.GetOpenFiles(), most.GetOpenFiles()):
		return tooLow("limit of open files", most.GetOpenFiles(), "an admin can raise its daemon's ulimit -Hn, or lower the home's limits.open_files")
	case passes(s.GetFileBytes(), most.GetFileBytes()):
		return tooLow("file size limit", resources.Size(most.GetFileBytes()), "an admin can raise its daemon's ulimit -Hf, or lower the home's limits.file_bytes")
	case passes(s.GetDiskLimit(), most.GetDiskLimit()):
		return tooLow("disk space at home", resources.Size(most.GetDiskLimit()), "an admin can raise its store.disk_limit")
	case c.policy(s) != skerryv1.NetworkNone && passes(s.GetMaxConnections(), most.GetMaxConnections()):
		return tooLow("limit of connections at home", most.GetMaxConnections(), "an admin can raise its network.max_connections")
	}
	return ""
}

// passes takes 0 for unlimited in both amounts.
func passes[T time.Duration | float64 | int64](wanted, most T) bool {
	if most == 0 {
		return false
	}
	return wanted == 0 || wanted > most
}

func tooLow(what string, most any, remedy string) string {
	return fmt.Sprintf("the command's %s is more than the %v that it allows; %s", what, most, remedy)
}

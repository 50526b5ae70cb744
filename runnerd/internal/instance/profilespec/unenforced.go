package profilespec

import (
	"skerry.internal/internal/api/rootmode"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Cgroups says which controllers a runner has for its sandboxes.
type Cgroups struct{ Memory, CPU, Pids bool }

// Unenforced returns Instance.Unenforced for a run on such a runner.
func (c Cgroups) Unenforced(in *skerryv1.Instance) map[string]string {
	spec, found := in.GetSpec(), map[string]string{}
	if spec.GetMemory() != "" && !c.Memory {
		found["memory"] = "the runner has no memory cgroup, so use can exceed the limit for a moment before a process is killed"
	}
	if spec.GetCpus() > 0 && !c.CPU {
		found["cpus"] = "the runner has no CPU cgroup, so nothing limits the CPU time"
	}
	if spec.GetMaxProcesses() > 0 && !c.Pids {
		found["maxProcesses"] = "the runner has no pids cgroup, so the limit applies to each user"
	}
	if spec.GetNoNewPrivileges() && in.RootMode == rootmode.Single {
		found["noNewPrivileges"] = "the runner has one id, so every user can access the files and processes of root"
	}
	return found
}

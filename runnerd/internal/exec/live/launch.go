package live

import (
	"time"

	"skerry.internal/internal/api/visit"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/sandboxnet"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/host/binds"
	"skerry.internal/sandbox/supervisor"
)

// Launch is what must be known to start an execution, also after a restart.
type Launch struct {
	Argv    []string          `json:"argv"`
	Env     map[string]string `json:"env,omitempty"`
	Stdin   []byte            `json:"stdin,omitempty"`
	Cwd     string            `json:"cwd,omitempty"`
	Timeout time.Duration     `json:"timeout"`
	// Grace, if set, replaces the runner's and the job's, and the main process gets SIGTERM first.
	Grace time.Duration `json:"grace,omitempty"`
	// Network is the policy's name; empty, as in records of old: none.
	Network string `json:"network,omitempty"`
	// HostNetwork: the policy gave the host's network when the request was accepted.
	HostNetwork bool `json:"host_network,omitempty"`
	// Direct: the sandbox has DNS, and connects without the proxy.
	Direct bool `json:"direct,omitempty"`
	// Networks are the policies that the caller could have named. Only hints use them.
	Networks []string `json:"networks,omitempty"`
	// MayStartInstance: the caller could start an instance on this runner. Only hints use it.
	MayStartInstance bool `json:"may_start_instance,omitempty"`
	// NetworkFilter, if set, narrows the policy.
	NetworkFilter *NetworkFilter `json:"network_filter,omitempty"`
	// Input, if set, makes it interactive.
	Input *supervisor.Input `json:"input,omitempty"`
	// Environment is the revision whose prefix it sees, read-only; "": none.
	Environment string `json:"environment,omitempty"`
	// Image is the container image that the request selected, if any.
	Image string `json:"image,omitempty"`
	// ImageFromHome forbids a pull of Image, because the command is on a visit, and its home's registry may be another.
	ImageFromHome bool `json:"image_from_home,omitempty"`
	// CheckVenv refuses to start if the image's Python would hide the environment's packages.
	CheckVenv bool `json:"check_venv,omitempty"`
	// Relinked is set if an instance's network has changed since its sandbox started.
	Relinked bool `json:"relinked,omitempty"`
	// Devices, if set, are accelerators that it waits for and has for itself.
	Devices *Devices `json:"devices,omitempty"`
	// Job is set when the command is a workload of the operator's.
	Job *Job `json:"job,omitempty"`
	// Build is set for a step of a change of an environment: its workspace is the
	// revision, whose tree is the prefix.
	Build *Build `json:"build,omitempty"`
	// Concurrent executions neither wait for the workspace's other writers nor block them.
	Concurrent bool `json:"concurrent,omitempty"`
	// KillOnExit gives background processes no time to finish.
	KillOnExit bool `json:"kill_on_exit,omitempty"`
	// WaitForReader slows it down instead of dropping output that a follower has not read.
	WaitForReader bool `json:"wait_for_reader,omitempty"`
	// Detached is set if nobody waits for its result.
	Detached bool `json:"detached,omitempty"`
	// Cleanup executions only find or remove files, so they run when space is short.
	Cleanup bool `json:"cleanup,omitempty"`
	// CheckpointEvery is the interval between commits while it runs; 0 means none.
	CheckpointEvery time.Duration `json:"checkpoint_every,omitempty"`
	// Resources are what it reserves on the runner.
	Resources Resources `json:"resources,omitzero"`
	// Trace is the W3C traceparent of the call that started it, if tracing is on.
	Trace string `json:"trace,omitempty"`
	// Instance is set for an instance and its commands. Cwd may then be absolute.
	Instance *Instance `json:"instance,omitempty"`
	// Rank is set for a rank of a gang, also if the gang has only one.
	Rank *Rank `json:"rank,omitempty"`
	// Attachments are what its sandbox gets besides the workspace.
	Attachments Attachments `json:"attachments,omitzero"`
	// Settings, if set, replace the runner's. The workspace's home runner resolved them when it accepted the command.
	Settings *Settings `json:"settings,omitempty"`
	// Visit is set for a command of another runner's workspace.
	Visit *Visit `json:"visit,omitempty"`
}

// Visit is what a visited runner has checked when it accepted a command, and checks again at its start.
type Visit struct {
	// Terms is a HomeTerms message, encoded by visit.Encode.
	Terms   string        `json:"terms"`
	Command visit.Command `json:"command"`
}

// Settings are a runner's defaults and limits for one command. A limit of 0 means unlimited.
type Settings struct {
	Grace       time.Duration `json:"grace"`
	CPUs        float64       `json:"cpus"`
	Memory      int64         `json:"memory"`
	Processes   int64         `json:"processes"`
	ThreadsHint int           `json:"threads_hint"`
	OpenFiles   int64         `json:"open_files"`
	FileBytes   int64         `json:"file_bytes"`
	TmpBytes    int64         `json:"tmp_bytes"`
	ShmBytes    int64         `json:"shm_bytes"`
	LogHead     int64         `json:"log_head"`
	LogTail     int64         `json:"log_tail"`
}

// SettingsOf converts the settings that a home runner has sent.
func SettingsOf(home *skerryv1.CommandSettings) *Settings {
	return &Settings{Grace: home.GetGrace().AsDuration(), CPUs: home.GetCpus(), Memory: home.GetMemory(), Processes: home.GetProcesses(),
		ThreadsHint: int(home.GetThreadsHint()), OpenFiles: home.GetOpenFiles(), FileBytes: home.GetFileBytes(), TmpBytes: home.GetTmpBytes(),
		ShmBytes: home.GetShmBytes(), LogHead: home.GetLogHead(), LogTail: home.GetLogTail()}
}

// Rank is an execution's place in a gang.
type Rank struct {
	Index int `json:"index"`
	Size  int `json:"size"`
	// Table is the version of the rank table to write, or "".
	Table string `json:"table,omitempty"`
	// Rank 0 keeps an encoded skerryv1.HeldRequest, skerryv1.Held and environment record for the others.
	Environment []byte `json:"environment,omitempty"`
	Request     []byte `json:"request,omitempty"`
	Need        []byte `json:"need,omitempty"`
	// Prefix is the host directory of another rank's copy of the environment.
	Prefix string `json:"prefix,omitempty"`
	// Hosts describes all ranks, in order. It is set when the sandbox is made.
	Hosts []*skerryv1.RankHost `json:"-"`
}

// NetworkFilter is skerryv1.NetworkFilter with its rules in normal form.
type NetworkFilter struct {
	Hosts      []string `json:"hosts,omitempty"`
	Addresses  bool     `json:"addresses,omitempty"`
	WholeHosts bool     `json:"whole_hosts,omitempty"`
}

// Build is what a step of a change may.
type Build struct {
	// Writes: the prefix is writable.
	Writes bool `json:"writes,omitempty"`
	// Cache names a directory in a writable prefix that is moved beside it before the commit.
	Cache string `json:"cache,omitempty"`
	// Tools is the revision whose prefix is seen beside; "": none.
	Tools string `json:"tools,omitempty"`
	// Hosts are all that it may reach, as host:port; none: no network.
	Hosts []string `json:"hosts,omitempty"`
	// SiteHosts may have private addresses.
	SiteHosts []string `json:"site_hosts,omitempty"`
}

// Devices are accelerators, all of one kind.
type Devices struct {
	Count int `json:"count"`
	// Kind is a driver's word; "": any.
	Kind string `json:"kind,omitempty"`
	// MinMemory of each, in bytes; 0: any.
	MinMemory int64 `json:"min_memory,omitempty"`
	// Priority among the agent's own, as npu.Request has it.
	Priority int `json:"priority,omitempty"`
	// Workload of the operator's that it is for; "": the agent's own command.
	Workload string `json:"workload,omitempty"`
	// Lease names that of one run of an instance, as INSTANCE/RUN. An execution's has the execution's id.
	Lease string `json:"lease,omitempty"`
	// Family of the agent, as npu.Request has it.
	Family string `json:"family,omitempty"`
}

// Job is what a workload has beside its command.
type Job struct {
	// Files that it sees read-only in manifest.FileDir, by name.
	Files map[string][]byte `json:"files,omitempty"`
	// Assets are files and directories of the host, by where it sees them, read-only.
	Assets map[string]string `json:"assets,omitempty"`
	// Hosts that it may reach, beside Launch.Network: rules as egress.ParseRule reads them.
	Hosts []string `json:"hosts,omitempty"`
	// Grace from SIGTERM to SIGKILL; 0: the runner's.
	Grace time.Duration `json:"grace,omitempty"`
}

// Instance is the instance that a launch is, or runs in. Such a launch may have no workspace.
type Instance struct {
	ID string `json:"id"`
	// Dir is that of the instance's supervisor.
	Dir  string `json:"dir"`
	User string `json:"user,omitempty"`
	// Shell makes sh stand in for a missing bash.
	Shell bool `json:"shell,omitempty"`
	// HostSystem means that it has no image. Its root then has only HOME and /tmp.
	HostSystem bool `json:"host_system,omitempty"`
	// Emulated is the architecture of its image, unless that is the host's.
	Emulated string `json:"emulated,omitempty"`
	// OneID is set for a command if the root mode is "single". Only hints use it.
	OneID bool `json:"one_id,omitempty"`
	// HasEnvironment is set for a command if the instance has one. Only hints use it.
	HasEnvironment bool `json:"has_environment,omitempty"`
	// Leased is set for a command of skerry-lease.
	Leased bool `json:"leased,omitempty"`
	// Main is set for the instance's main process.
	Main *supervisor.MainStop `json:"main,omitempty"`
	// Sandbox is set for the instance itself, and for a command with devices, which needs a second one.
	Sandbox *InstanceSandbox `json:"sandbox,omitempty"`
}

// InstanceSandbox is what the sandboxes of an instance share.
type InstanceSandbox struct {
	Root     layer.Root `json:"root"`
	ImageEnv []string   `json:"image_env,omitempty"`
	SudoUser string     `json:"sudo_user,omitempty"`
	// UID is the agent's host user, or negative if the daemon is not root.
	UID int `json:"uid"`
	// Limits apply where Launch.Resources has none. They reserve nothing.
	Limits Resources `json:"limits,omitzero"`
	// Profile adjusts each command, and CPUShares is the weight in its family.
	Profile   supervisor.Profile `json:"profile,omitzero"`
	CPUShares uint32             `json:"cpu_shares,omitempty"`
	// Hostname is empty for the default. Hosts are further lines of /etc/hosts.
	Hostname string   `json:"hostname,omitempty"`
	Hosts    []string `json:"hosts,omitempty"`
	// Member is the zero value unless the instance is in a group.
	Member sandboxnet.Member `json:"member,omitzero"`
	// Names are the member's, which each daemon derives from the spec.
	Names []string `json:"-"`
	// Join is the supervisor's directory of the instance whose network this one shares, or "".
	Join    string               `json:"join,omitempty"`
	Scratch []supervisor.Scratch `json:"scratch,omitempty"`
	Parts   []VolumePart         `json:"parts,omitempty"`
	Images  []ImageMount         `json:"images,omitempty"`
	Binds   binds.Request        `json:"binds,omitzero"`
	// Leases gives it skerry-lease.
	Leases bool `json:"leases,omitempty"`
	// DriverFiles gives it the files of the chips' driver without a lease, as Leases does.
	DriverFiles bool `json:"driver_files,omitempty"`
	// ChipKind is the spec's, which each daemon reads there.
	ChipKind string `json:"-"`
	// Virtual are the mounts that have no source: a tmpfs or /dev/null.
	Virtual      []supervisor.Scratch `json:"virtual,omitempty"`
	ReadOnlyRoot bool                 `json:"read_only_root,omitempty"`
}

// HasDriverFiles reports whether the instance has the files of the chips' driver while it has no chips.
func (s *InstanceSandbox) HasDriverFiles() bool { return s.Leases || s.DriverFiles }

// ImageMount mounts an image, or a file or directory of it.
type ImageMount struct {
	// Image is the text in the spec.
	Image string `json:"image"`
	// Mount gets its Dir with the instance's root.
	Mount supervisor.Scratch `json:"mount"`
}

// VolumePart mounts a file or directory of one of the runner's volumes.
type VolumePart struct {
	Volume string `json:"volume"`
	// Mount gets its Dir at each start.
	Mount supervisor.Scratch `json:"mount"`
}

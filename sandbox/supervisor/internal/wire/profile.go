package wire

// Profile adjusts all commands of an instance. The zero value changes nothing.
type Profile struct {
	// DropCapabilities is the mask of those that the commands lose, also from their bounding set.
	DropCapabilities uint64 `json:"dropCapabilities,omitempty"`
	// Ulimits are lowered to the sandbox's own limits.
	Ulimits []Ulimit `json:"ulimits,omitempty"`
	// Groups are further supplementary groups, by name or number.
	Groups []string `json:"groups,omitempty"`
	// DockerDefaults leaves out the default variables that Docker does not set, and lets process 1
	// survive the signals that it does not handle.
	DockerDefaults bool `json:"dockerDefaults,omitempty"`
	// NoNewPrivileges keeps set-id programs and file capabilities from taking effect.
	NoNewPrivileges bool `json:"noNewPrivileges,omitempty"`
	// MaxProcesses lowers Limits.MaxProcs, and does not count init's threads.
	MaxProcesses uint64 `json:"maxProcesses,omitempty"`
	// ProcessOne is OneIsMain or OneIsReaper if the main process starts a PID namespace, which needs
	// Entry.Nest. Otherwise process 1 is the sandbox's init.
	ProcessOne string `json:"processOne,omitempty"`
}

// Values of Profile.ProcessOne.
const (
	OneIsMain = "main"
	// OneIsReaper is a program that starts the main process, as with docker run --init.
	OneIsReaper = "reaper"
)

// ReaperThreads is the number of threads that OneIsReaper has under a limit on processes.
const ReaperThreads = 12

// ProcessLimit is MaxProcesses, in which a reaper counts as one, as Docker's init does. 0 is no limit.
func (p Profile) ProcessLimit() uint64 {
	if p.MaxProcesses > 0 && p.ProcessOne == OneIsReaper {
		return p.MaxProcesses + ReaperThreads - 1
	}
	return p.MaxProcesses
}

// Ulimit is a resource limit of each process.
type Ulimit struct {
	Resource int    `json:"resource"`
	Soft     uint64 `json:"soft"`
	Hard     uint64 `json:"hard"`
}

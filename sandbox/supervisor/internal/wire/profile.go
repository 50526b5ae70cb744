package wire

// Profile adjusts all commands of an instance. The zero value changes nothing.
type Profile struct {
	// DropCapabilities is the mask of those that the commands lose, also from their bounding set.
	DropCapabilities uint64 `json:"dropCapabilities,omitempty"`
	// Ulimits are lowered to the sandbox's own limits.
	Ulimits []Ulimit `json:"ulimits,omitempty"`
	// Groups are further supplementary groups, by name or number.
	Groups []string `json:"groups,omitempty"`
	// DockerDefaults leaves out the default variables that Docker does not set.
	DockerDefaults bool `json:"dockerDefaults,omitempty"`
}

// Ulimit is a resource limit of each process.
type Ulimit struct {
	Resource int    `json:"resource"`
	Soft     uint64 `json:"soft"`
	Hard     uint64 `json:"hard"`
}

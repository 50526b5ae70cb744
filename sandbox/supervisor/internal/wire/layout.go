package wire

// Layout tells "runnerd-shim isolate" what a sandbox consists of. Paths are the sandbox's.
type Layout struct {
	// Namespaces has the flags of clone. The user namespace exists already.
	Namespaces uintptr `json:"namespaces"`
	Hostname   string  `json:"hostname"`
	// Mounts are made in order, in an empty directory that becomes the root.
	Mounts []LayoutMount `json:"mounts"`
	Files  []LayoutFile  `json:"files,omitempty"`
	// Links maps symbolic links to their targets.
	Links map[string]string `json:"links,omitempty"`
	// Sysctls has values for files in /proc/sys. A failure to set one fails the start.
	Sysctls map[string]string `json:"sysctls,omitempty"`
	// ReadOnly are the paths in /proc that become read-only afterwards, if they exist.
	ReadOnly []string `json:"readOnly,omitempty"`
	Env      []string `json:"env,omitempty"`
}

// LayoutMount is a new file system, or without a Type a recursive bind.
type LayoutMount struct {
	Path string `json:"path"`
	Type string `json:"type,omitempty"`
	Data string `json:"data,omitempty"`
	// Source is the index of a bind's host path among the program's sources.
	Source int `json:"source,omitempty"`
	// Flags are those of mount(2). A bind gets them at every depth, besides the host's.
	Flags uintptr `json:"flags,omitempty"`
}

// LayoutFile is a small file that belongs to the sandbox's root user.
type LayoutFile struct {
	Path string `json:"path"`
	Mode uint32 `json:"mode"`
	Data []byte `json:"data"`
}

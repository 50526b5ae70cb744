package live

// Attachments are what a sandbox shares with the host or with other sandboxes.
type Attachments struct {
	// Project decides access to volumes and the host groups.
	Project string `json:"project,omitempty"`
	// Join is the execution whose loopback interface it shares.
	Join string `json:"join,omitempty"`
	// Volumes are mounted at /data/NAME.
	Volumes []string `json:"volumes,omitempty"`
	// ReadOnlyVolumes applies also to those that the operator made writable.
	ReadOnlyVolumes bool `json:"read_only_volumes,omitempty"`
	// Skills is the host directory that is mounted at /skills.
	Skills string `json:"skills,omitempty"`
	// PersistentHome keeps HOME between commands.
	PersistentHome bool `json:"persistent_home,omitempty"`
}

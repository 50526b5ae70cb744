package execution

// Attachments are what a sandbox shares with the host or with other sandboxes.
type Attachments struct {
	// Join is the execution whose loopback interface it shares.
	Join string `json:"join,omitempty"`
	// Volumes are mounted at /data/NAME.
	Volumes []string `json:"volumes,omitempty"`
	// PersistentHome keeps HOME between commands.
	PersistentHome bool `json:"persistent_home,omitempty"`
}

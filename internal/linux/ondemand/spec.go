package ondemand

import (
	"encoding/json"
	"os"
	"path/filepath"
)

// Names in the daemon's directories.
const (
	// IndexFile is in Spec.Dir.
	IndexFile = "index"
	// SocketFile is in Spec.Daemon.
	SocketFile = "reads.sock"
)

// Spec describes one sandbox's view of an image.
type Spec struct {
	// Program is the path of runnerd-tools.
	Program string `json:"program"`
	// Dir has the IndexFile, and is the mount point.
	Dir string `json:"dir"`
	// Daemon is the directory of the daemon's socket.
	Daemon string `json:"daemon"`
	Image  string `json:"image"`
	Agent  string `json:"agent"`
	Family string `json:"family,omitempty"`
	Owners Owners `json:"owners"`
	// Privileged tells a server that its supervisor is root. Start sets it.
	Privileged bool `json:"privileged,omitempty"`
	// Flat is set for a command's read-only root, and nil for the lower layer of a writable one.
	Flat *MountPoints `json:"flat,omitempty"`
}

// Owners converts an image's ids to those of the user namespace that mounts it.
type Owners struct {
	// UID and GID are the ids of the image's root.
	UID, GID int
	Ranged   bool
	// Count is the number of ids in an extended range, or 0.
	Count int
}

// MountPoints are the absolute paths that a read-only root must have.
type MountPoints struct{ Dirs, Files []string }

// For returns a copy for an agent's sandbox. It returns nil for nil.
func (s *Spec) For(agent, family string) *Spec {
	if s == nil {
		return nil
	}
	own := *s
	own.Agent, own.Family = agent, family
	return &own
}

// Outcome is what the daemon has found when it unpacked the complete image.
type Outcome struct {
	// Layers has their directories, the top one first.
	Layers []string `json:"layers,omitempty"`
	// Wrong means that the index or the files were not those of the image.
	Wrong bool `json:"wrong,omitempty"`
}

// OutcomePath returns the file with the Outcome of the index in dir.
func OutcomePath(dir string) string { return filepath.Join(filepath.Dir(dir), "outcome.json") }

// ReadOutcome returns false while there is none.
func ReadOutcome(dir string) (o Outcome, ok bool) {
	data, err := os.ReadFile(OutcomePath(dir))
	if err != nil {
		return o, false
	}
	err = json.Unmarshal(data, &o)
	return o, err == nil
}

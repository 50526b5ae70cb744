// Package layer unpacks images and manages the writable roots of instances. It imports only
// the standard library and x/sys, because runnerd-shim links it.
package layer

import (
	"path/filepath"

	"skerry.internal/internal/userns"
)

// Method is how a root becomes writable.
type Method string

// The methods, best first.
const (
	Overlay Method = "overlay"
	FUSE    Method = "fuse-overlayfs"
	Copy    Method = "copy"
)

// Host is how this host makes writable roots.
type Host struct {
	Method Method     `json:"method"`
	IDs    userns.IDs `json:"ids"`
	// FUSEProgram is the path of fuse-overlayfs.
	FUSEProgram string `json:"fuseProgram,omitempty"`
}

// Root is one writable root file system.
type Root struct {
	Host
	// Dir is private to the root. It holds the writable layer.
	Dir string `json:"dir"`
	// Lower has the image's unpacked layers, the top one first.
	Lower []string `json:"lower"`
}

// Path is where the root is visible after Mount.
func (r Root) Path() string { return filepath.Join(r.Dir, "root") }

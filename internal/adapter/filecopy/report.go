package filecopy

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
)

// Report is the result of a Sync. Its paths are relative to the copied directory.
type Report struct {
	Changes []Change `json:"changes"`
	// Bytes is the size of the files in Changes that were copied.
	Bytes uint64 `json:"bytes"`
	// Unchanged counts files and symlinks.
	Unchanged int `json:"unchanged"`
	// These entries of the source were left out on purpose. A directory is listed once.
	Ignored   []string `json:"ignored,omitempty"`
	Sensitive []string `json:"sensitive,omitempty"`
	Special   []string `json:"special,omitempty"`
	// Edited are the entries that stay as they are, because only the destination has changed, made or deleted them.
	Edited []string `json:"edited,omitempty"`
	// Overwritten are the workspace's own changes that an upload has replaced or deleted.
	Overwritten []Restoration `json:"overwritten,omitempty"`
	// Running are the executions whose changes were not compared.
	Running []string `json:"runningExecutions,omitempty"`
	// Workspace is the id of the workspace. It is empty if the cluster is too old to report it.
	Workspace string `json:"-"`
	// Warnings do not make the copy incomplete.
	Warnings []string `json:"warnings,omitempty"`
	// Failures make the copy incomplete.
	Failures []error `json:"-"`

	failed map[string]bool
}

// Restoration says how to get an entry of the workspace back.
type Restoration struct {
	// Path is relative to the workspace.
	Path     string `json:"path"`
	Snapshot string `json:"snapshot"`
	Command  string `json:"command"`
}

// Change is what a Sync did to one entry, or would do.
type Change struct {
	// Action is "create", "update" or "delete".
	Action string `json:"action"`
	// Type is "file", "dir" or "symlink".
	Type string `json:"type"`
	Path string `json:"path"`
}

func (r *Report) fail(p string, err error) {
	if cause := new(fs.PathError); errors.As(err, &cause) {
		err = cause.Err
	}
	r.Failures, r.failed[p] = append(r.Failures, fmt.Errorf("%s: %w", p, err)), true
}

func (r *Report) list(steps []step) {
	for _, s := range steps {
		if r.failed[s.path] || s.from != nil && r.failed[path.Dir(s.path)] { // a runner lists a refused directory once
			r.failed[s.path] = true
			continue
		}
		c := Change{Action: "update", Type: cmp.Or(s.from, s.to).kind(), Path: s.path}
		if s.from == nil {
			c.Action = "delete"
		} else if s.to == nil {
			c.Action = "create"
		}
		r.Changes, r.Bytes = append(r.Changes, c), r.Bytes+s.bytes()
	}
}

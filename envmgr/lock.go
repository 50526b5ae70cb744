package envmgr

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"skerry.internal/internal/format/decodelimit"
)

// Lock names every package of a revision, so that another can be built like it.
type Lock struct {
	// Format is LockFormat.
	Format   int      `json:"format"`
	Language Language `json:"language"`
	Platform Platform `json:"platform"`
	// Layers in the order in which they are installed: what one manager put over
	// another's packages comes after them.
	Layers []Layer `json:"layers"`
	// Variables are the revision's Declared.
	Variables map[string]string `json:"variables,omitempty"`
}

// Layer is what one manager installed.
type Layer struct {
	Manager  string    `json:"manager"`
	Packages []Package `json:"packages"`
}

// LockFormat is the only format so far.
const LockFormat = 1

// Limits of a lock file.
const (
	MaxLock         = 8 << 20
	MaxLockPackages = 10_000
)

// layerOrder: conda's packages lie below pip's.
var layerOrder = []string{"conda", "cran", "pip"}

// LockOf gives the lock of a ready revision.
func LockOf(env Environment, rev Revision) Lock {
	l := Lock{Format: LockFormat, Language: env.Language, Platform: rev.Platform, Variables: rev.Declared}
	for _, manager := range layerOrder {
		var packages []Package
		for _, p := range rev.Packages {
			if p.Manager == manager {
				packages = append(packages, p)
			}
		}
		if len(packages) > 0 {
			l.Layers = append(l.Layers, Layer{Manager: manager, Packages: packages})
		}
	}
	return l
}

// ParseLock reads a lock file; what its packages are called is left to the managers.
func ParseLock(b []byte) (*Lock, error) {
	if len(b) > MaxLock {
		return nil, limit("lock", fmt.Sprintf("%d bytes", MaxLock), "ship the environment instead")
	}
	const remedy = "give a file that skerry env export wrote"
	if over := decodelimit.Default.JSON(b); over != nil {
		return nil, limit("lock", over.Limit, remedy)
	}
	var l Lock
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := d.Decode(&l); err != nil {
		return nil, Refuse(Invalid, "lock", remedy, "is not a lock file: %v", err)
	}
	if d.More() {
		return nil, Refuse(Invalid, "lock", remedy, "has trailing text")
	}
	if l.Format != LockFormat {
		return nil, Refuse(Invalid, "lock.format", "export it again with this version", "%d is not known, only %d", l.Format, LockFormat)
	}
	if l.Language != Python && l.Language != R {
		return nil, Refuse(Invalid, "lock.language", "use python or r", "%.40q is not a language", l.Language)
	}
	total := 0
	for i, layer := range l.Layers {
		if !slices.Contains(layerOrder, layer.Manager) {
			return nil, Refuse(Invalid, fmt.Sprintf("lock.layers[%d].manager", i), "use pip, conda or cran", "%.40q is not a manager", layer.Manager)
		}
		if slices.ContainsFunc(l.Layers[:i], func(other Layer) bool { return other.Manager == layer.Manager }) {
			return nil, Refuse(Invalid, fmt.Sprintf("lock.layers[%d].manager", i), remedy, "%s has a layer already", layer.Manager)
		}
		total += len(layer.Packages)
	}
	if total > MaxLockPackages {
		return nil, limit("lock.layers", fmt.Sprintf("%d packages", MaxLockPackages), "use several environments")
	}
	return &l, nil
}

// Encode gives the lock file's text.
func (l Lock) Encode() ([]byte, error) {
	b, err := json.MarshalIndent(l, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("encode lock: %w", err)
	}
	return append(b, '\n'), nil
}

// Package extras carries what a directory has beyond its snapshot to another runner: FIFOs, sockets,
// set-id and sticky bits, ACLs, and extended attributes over the store's limits.
//
// They are kept beside the snapshot, so that digests stay the same and older runners can read every tree.
// Nothing else may use a directory while this package reads or changes it.
package extras

import (
	"encoding/json"
	"fmt"
	"strings"

	"skerry.internal/runnerd/internal/files/homelimits"
)

const (
	version = 1
	// maxBytes limits the names and attributes of one directory tree. It equals the store's limit for attributes.
	maxBytes = 64 << 20
	// entryBytes is what an entry counts toward maxBytes, beside its name and attributes.
	entryBytes = 128
	// MaxEncoded limits an encoded Set.
	MaxEncoded = 4 * maxBytes
	// maxDepth is the depth of the deepest snapshot.
	maxDepth = 4096
)

// Set has the extras of a directory tree.
type Set struct {
	Version int `json:"version"`
	// Commit is the digest of the commit that has the rest of the tree.
	Commit string `json:"commit"`
	// Lacks describes the first thing that is in neither the commit nor the set.
	Lacks string `json:"lacks,omitempty"`
	Root  entry  `json:"root"`
	// ChangeTimes cannot be restored, so Read and Apply leave them to the caller.
	ChangeTimes []ChangeTime `json:"changeTimes,omitempty"`
	// LeftAtHome is what stays on the home runner during a visit. Read and Apply leave it to the caller.
	LeftAtHome homelimits.Usage `json:"leftAtHome,omitzero"`
}

// ChangeTime is a time from which a file has had the content that it has in the commit.
type ChangeTime struct {
	Path     []byte `json:"path"`
	UnixNano int64  `json:"unixNano"`
}

// entry is a name that has extras, or a directory above one.
type entry struct {
	Name []byte `json:"name,omitempty"`
	// Bits are the set-id and sticky bits.
	Bits       uint32      `json:"bits,omitempty"`
	Special    *special    `json:"special,omitempty"`
	Attributes []attribute `json:"attributes,omitempty"`
	ACL        acl         `json:"acl,omitempty"`
	DefaultACL acl         `json:"defaultAcl,omitempty"`
	Children   []entry     `json:"children,omitempty"`
}

// special is a FIFO, a socket, or the character device 0:0 with which overlayfs marks a deleted file.
type special struct {
	// Mode has the type and the permissions.
	Mode uint32 `json:"mode"`
	Sec  int64  `json:"sec"`
	Nsec int64  `json:"nsec"`
}

type attribute struct {
	Name  []byte `json:"name"`
	Value []byte `json:"value"`
}

func (e *entry) empty() bool {
	return e.Bits == 0 && e.Special == nil && len(e.Attributes)+len(e.ACL)+len(e.DefaultACL)+len(e.Children) == 0
}

// None returns the set of a tree that has nothing beyond its commit.
func None(commit string) *Set { return &Set{Version: version, Commit: commit} }

// Empty reports whether the tree has no extras.
func (s *Set) Empty() bool { return s.Root.empty() }

// Owner is the host user and group of a tree's files.
type Owner struct{ UID, GID int }

// Encode returns the stored form.
func (s *Set) Encode() ([]byte, error) { return json.Marshal(s) }

// Decode reads the stored form. Apply checks the entries.
func Decode(data []byte) (*Set, error) {
	var s Set
	if err := json.Unmarshal(data, &s); err != nil {
		return nil, fmt.Errorf("decode extras: %w", err)
	}
	if s.Version != version {
		return nil, fmt.Errorf("decode extras: unknown version %d", s.Version)
	}
	return &s, nil
}

// describe names a path in the tree and what is wrong with it.
func describe(path []string, problem error) string {
	if len(path) == 0 {
		path = []string{"."}
	}
	return fmt.Sprintf("%.200q (%v)", strings.Join(path, "/"), problem)
}

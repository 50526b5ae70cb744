// Package bindcopy reads and changes the volume that holds a copy of a client's files, and defines
// the streams between that volume and the client. It needs only the standard library and x/sys.
//
// A stream has one line of JSON per entry. Except in a listing, a regular file's line is followed by
// Size bytes, and by a byte that says whether those are complete. Names are relative, and need not be UTF-8.
package bindcopy

import (
	"io/fs"
	"strings"
	"time"
)

// Type is that of a file.
type Type byte

// Other is a socket, a pipe or a device.
const (
	Missing Type = iota
	File
	Directory
	Symlink
	Other
)

// Stamp changes when a file does. A directory's has only a mode, and a link's only a target.
type Stamp struct {
	Type Type
	// Mode has the permissions, and a directory's set-gid and sticky bits.
	Mode fs.FileMode `json:",omitempty"`
	// Time is that of the last write, and Changed that of the last change of status, in nanoseconds.
	Size, Time, Changed int64 `json:",omitempty"`
	// Inode differs after a file was replaced. It and Changed are 0 if they are unknown.
	Inode uint64 `json:",omitempty"`
	Link  string `json:"-"`
	// Recent means that a later write could leave the same stamp.
	Recent bool `json:",omitempty"`
}

// NewStamp drops what does not belong to a type.
func NewStamp(kind Type, mode fs.FileMode, size int64, modified time.Time, link string) Stamp {
	switch kind {
	case Symlink:
		return Stamp{Type: kind, Link: link}
	case Directory:
		return Stamp{Type: kind, Mode: mode & (fs.ModePerm | fs.ModeSetgid | fs.ModeSticky)}
	case File:
		tick := 20 * time.Millisecond
		if modified.Nanosecond() == 0 { // as on Lustre
			tick = 2 * time.Second
		}
		return Stamp{Type: kind, Mode: mode.Perm(), Size: size, Time: modified.UnixNano(), Recent: time.Since(modified).Abs() < tick}
	}
	return Stamp{Type: kind}
}

// Equal ignores Recent.
func (s Stamp) Equal(other Stamp) bool {
	s.Recent = other.Recent
	return s == other
}

// Portable returns the part that a copy of the file has too.
func (s Stamp) Portable() Stamp {
	return NewStamp(s.Type, s.Mode, s.Size, time.Unix(0, s.Time), s.Link)
}

// Owner has ids as an instance sees them.
type Owner struct{ UID, GID int }

// Entry is a name as it is, or as a change makes it.
type Entry struct {
	Name string `json:"-"`
	Stamp
	// The rest is for changes. One is refused unless the name still has the stamp Was.
	Was Stamp `json:",omitzero"`
	// InPlace keeps a file's inode, which mounts and open descriptors refer to.
	InPlace bool `json:",omitempty"`
	// Owner is by default that of the name, or else of its directory.
	Owner *Owner `json:",omitempty"`
	// TakeFrom makes the change only give the files of these users, at and below the name, to Owner.
	TakeFrom []int `json:",omitempty"`
}

// Identity describes a volume as a whole.
type Identity struct {
	// ID differs between runners, and after the volume was deleted.
	ID string
	// Epoch changes when writes may have been lost, as in a power failure.
	Epoch string
}

const maxName = 4096

// ValidName reports whether a name is clean, and below the top of a volume.
func ValidName(name string) bool {
	return name != "." && len(name) <= maxName && !strings.Contains(name, "\x00") && fs.ValidPath(strings.ToValidUTF8(name, "_"))
}

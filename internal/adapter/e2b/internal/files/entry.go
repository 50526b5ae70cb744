package files

import (
	"cmp"
	"io/fs"
	"path"
	"strings"
	"time"

	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// metadataPrefix marks the attributes that are E2B's metadata.
const metadataPrefix = "e2b."

// entry describes a file. A link has the type, mode and metadata of what it leads to.
type entry struct {
	Name          string            `json:"name"`
	Type          string            `json:"type,omitempty"`
	Path          string            `json:"path"`
	Size          uint64            `json:"size,string"`
	Mode          uint32            `json:"mode"`
	Permissions   string            `json:"permissions"`
	Owner         string            `json:"owner"`
	Group         string            `json:"group"`
	ModifiedTime  time.Time         `json:"modifiedTime"`
	SymlinkTarget string            `json:"symlinkTarget,omitempty"`
	IsSymlink     bool              `json:"isSymlink,omitempty"`
	Metadata      map[string]string `json:"metadata,omitempty"`
}

var (
	fileTypes = map[string]string{instanceio.File: "FILE_TYPE_FILE", instanceio.Directory: "FILE_TYPE_DIRECTORY"}
	typeBits  = map[string]fs.FileMode{instanceio.Directory: fs.ModeDir, instanceio.Symlink: fs.ModeSymlink}
)

// newEntry describes f, whose name is relative to dir, or absolute if dir is empty.
func newEntry(dir string, f *skerryv1.InstanceFile) *entry {
	if f == nil {
		return nil
	}
	name, content := path.Join(dir, f.Name), f
	e := &entry{Name: path.Base(name), Path: name, Size: f.Size, Owner: f.Owner, Group: f.Group, ModifiedTime: f.Modified.AsTime(),
		Permissions: (fs.FileMode(f.Mode).Perm() | typeBits[f.Type]).String(), Metadata: map[string]string{}}
	if f.Type == instanceio.Symlink {
		content = f.Resolved
		e.IsSymlink, e.SymlinkTarget = true, cmp.Or(content.GetName(), f.Target)
	}
	e.Type, e.Mode = fileTypes[content.GetType()], content.GetMode()&0o777
	for key, value := range content.GetAttributes() {
		if key, ok := strings.CutPrefix(key, metadataPrefix); ok {
			e.Metadata[key] = value
		}
	}
	return e
}

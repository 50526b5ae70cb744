package filecopy

import (
	"bytes"
	"crypto/sha256"
	"encoding/gob"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"

	"skerry.internal/internal/base/clientfile"
)

// version is one content of a regular file.
type version struct {
	Size int64
	Sum  [sha256.Size]byte
}

func (n *node) version() version { return version{n.size, n.sum} }

// versions has an entry for each path below one local directory.
type versions map[string]version

// syncedFiles remembers the content that each local file last had in common with a workspace.
// Each synced directory has its own record. A lost or damaged one makes a download keep more files.
type syncedFiles struct {
	cacheDir string // may be empty
	local    *Local
	// earlier has the records that have been read, by absolute directory.
	earlier map[string]versions
	// now is what this run has copied or found equal.
	now versions
}

func newSyncedFiles(cacheDir string, local *Local) *syncedFiles {
	return &syncedFiles{cacheDir: cacheDir, local: local, earlier: map[string]versions{}, now: versions{}}
}

func (s *syncedFiles) file(dir string) string {
	return filepath.Join(s.cacheDir, fmt.Sprintf("%.16x.synced.v1", sha256.Sum256([]byte(dir))))
}

func (s *syncedFiles) record(dir string) versions {
	v, read := s.earlier[dir]
	if !read && s.cacheDir != "" {
		if data, err := os.ReadFile(s.file(dir)); err == nil && gob.NewDecoder(bytes.NewReader(data)).Decode(&v) != nil {
			v = nil
		}
		s.earlier[dir] = v
	}
	return v
}

// of returns a file's versions from the syncs of each directory that contains it.
func (s *syncedFiles) of(p string) (found []version) {
	name := path.Base(p)
	for dir := filepath.Join(s.local.Path, path.Dir(p)); ; dir, name = filepath.Dir(dir), filepath.Base(dir)+"/"+name {
		if v, ok := s.record(dir)[name]; ok {
			found = append(found, v)
		}
		if filepath.Dir(dir) == dir {
			return found
		}
	}
}

// save keeps the earlier entries of the files that still exist.
func (s *syncedFiles) save() error {
	if s.cacheDir == "" || s.local.dir == nil {
		return nil
	}
	earlier := s.record(s.local.Path)
	for p, v := range earlier {
		if _, known := s.now[p]; known {
			continue
		}
		if _, err := s.local.dir.Lstat(p); err == nil {
			s.now[p] = v
		}
	}
	if maps.Equal(earlier, s.now) {
		return nil
	}
	if err := os.MkdirAll(s.cacheDir, 0o700); err != nil {
		return err
	}
	return clientfile.Write(s.file(s.local.Path), 0o600, func(f *os.File) error { return gob.NewEncoder(f).Encode(s.now) })
}

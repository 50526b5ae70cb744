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

// pair is an absolute local directory, and a workspace's directory that is "." for the root.
type pair struct{ local, remote string }

// syncedFiles remembers the content that each local file last had in common with its copy in a workspace.
// Each synced pair has its own record. A lost or damaged one makes a download keep more files.
type syncedFiles struct {
	cacheDir string // may be empty
	local    *Local
	there    *remote
	// earlier has the records that have been read.
	earlier map[pair]versions
	// now is what this run has copied or found equal.
	now versions
}

func newSyncedFiles(cacheDir string, local *Local, there *remote) *syncedFiles {
	return &syncedFiles{cacheDir: cacheDir, local: local, there: there, earlier: map[pair]versions{}, now: versions{}}
}

func (s *syncedFiles) pairAt(dir string) pair {
	return pair{filepath.Join(s.local.Path, dir), path.Join(s.there.path, dir)}
}

func (s *syncedFiles) file(dirs pair) string {
	w := s.there.workspace
	key := fmt.Appendf(nil, "%q", []string{dirs.local, dirs.remote, w.GetId(), w.GetRunner(), w.GetBranch()})
	return filepath.Join(s.cacheDir, fmt.Sprintf("%.16x.synced.v1", sha256.Sum256(key)))
}

func (s *syncedFiles) record(dirs pair) versions {
	v, read := s.earlier[dirs]
	if !read && s.cacheDir != "" {
		if data, err := os.ReadFile(s.file(dirs)); err == nil && gob.NewDecoder(bytes.NewReader(data)).Decode(&v) != nil {
			v = nil
		}
		s.earlier[dirs] = v
	}
	return v
}

// of returns a file's versions from the syncs of each pair that has it under one name.
func (s *syncedFiles) of(p string) (found []version) {
	for dirs, name := s.pairAt(path.Dir(p)), path.Base(p); ; {
		if v, ok := s.record(dirs)[name]; ok {
			found = append(found, v)
		}
		base := path.Base(dirs.remote)
		if base == "." || base != filepath.Base(dirs.local) {
			return found
		}
		dirs, name = pair{filepath.Dir(dirs.local), path.Dir(dirs.remote)}, base+"/"+name
	}
}

// save keeps the earlier entries of the files that still exist.
func (s *syncedFiles) save() error {
	if s.cacheDir == "" || s.local.dir == nil {
		return nil
	}
	earlier := s.record(s.pairAt("."))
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
	return clientfile.Write(s.file(s.pairAt(".")), 0o600, func(f *os.File) error { return gob.NewEncoder(f).Encode(s.now) })
}

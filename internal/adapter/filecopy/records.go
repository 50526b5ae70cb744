package filecopy

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/gofrs/flock"

	"skerry.internal/internal/base/clientfile"
)

// version is one state of an entry. The zero version is that of a missing one.
type version struct {
	// Kind is that of a Change, or "special".
	Kind string
	Size int64
	// Content is a file's SHA-256, or a symlink's target.
	Content    string
	Executable bool
	// Snapshot is the one from which it was downloaded. The user's own work has none, and so always gets a backup.
	Snapshot string
	// Renewed is the time that a sync gave to its copy in place of the source's, in Unix nanoseconds, or 0.
	Renewed int64
	// Pending is set from before a copy changes the entry until its result is recorded.
	Pending *intent
}

func (n *node) version() version {
	switch {
	case n == nil:
		return version{}
	case n.isSpecial():
		return version{Kind: "special"}
	case n.mode.IsRegular():
		return version{Kind: n.kind(), Size: n.size, Content: string(n.sum[:]), Executable: n.mode&0o100 != 0}
	}
	return version{Kind: n.kind(), Content: n.target}
}

func (v version) exists() bool { return v.Kind != "" }

// same compares the type and content.
func (v version) same(w version) bool {
	return v.Kind == w.Kind && v.Size == w.Size && v.Content == w.Content
}

// versions has the entries below one directory, by path.
type versions map[string]version

// pair is an absolute local path, and a workspace's path that is "." for the root.
type pair struct{ local, remote string }

// parent returns the directories above two entries of one name.
func (p pair) parent() (_ pair, name string, ok bool) {
	name = path.Base(p.remote)
	return pair{filepath.Dir(p.local), path.Dir(p.remote)}, name, name != "." && name == filepath.Base(p.local)
}

// record has what a local path and a workspace's path last had in common. A directory in it has been
// compared with all its contents. A lost or damaged record makes a download keep more files.
//
// It is stored for the outermost pair that leads to them through equal names. Copies of a project, its
// subdirectories and its files therefore have one entry for each file.
type record struct {
	cacheDir string // may be empty
	root     pair
	// prefix is the copied path in root.
	prefix string
	// owner identifies the workspace.
	owner []string
	// stored is what the file had, and changes what this copy has found or done since.
	stored, changes versions
	// data is the file's content, if stored has all of its entries.
	data []byte
}

func openRecord(cacheDir string, at pair, owner ...string) *record {
	r := &record{cacheDir: cacheDir, root: at, prefix: ".", owner: owner, changes: versions{}}
	for above, name, ok := at.parent(); ok; above, name, ok = above.parent() {
		r.root, r.prefix = above, path.Join(name, r.prefix)
	}
	r.data = r.read()
	r.stored = decodeVersions(r.data)
	return r
}

func (r *record) file() string {
	return recordFile(r.cacheDir, "synced.v2", append([]string{r.root.local, r.root.remote}, r.owner...))
}

func recordFile(cacheDir, suffix string, key []string) string {
	return filepath.Join(cacheDir, fmt.Sprintf("%.16x.%s", sha256.Sum256(fmt.Appendf(nil, "%q", key)), suffix))
}

func (r *record) read() []byte {
	if r.cacheDir == "" {
		return nil
	}
	data, _ := os.ReadFile(r.file()) // an unreadable record is an empty one
	return data
}

func decodeVersions(data []byte) (v versions) {
	if gob.NewDecoder(bytes.NewReader(data)).Decode(&v) != nil || v == nil {
		return versions{}
	}
	return v
}

func (r *record) key(p string) string {
	switch {
	case r.prefix == ".":
		return p
	case p == ".":
		return r.prefix
	}
	return r.prefix + "/" + p
}

// shared returns what both sides had at p before this copy.
func (r *record) shared(p string) version { return r.stored[r.key(p)] }

// covers reports whether a directory above p has been copied before. If p has no entry then, the two
// sides have never had it in common.
func (r *record) covers(p string) bool {
	for at := r.key(p); at != "."; {
		at = path.Dir(at)
		if r.stored[at].Kind == "dir" {
			return true
		}
	}
	return false
}

// entries yields the stored versions at and below the copied path, relative to it.
func (r *record) entries() iter.Seq2[string, version] {
	below := r.prefix + "/"
	return func(yield func(string, version) bool) {
		for key, v := range r.stored {
			p, inside := strings.CutPrefix(key, below)
			if key == r.prefix {
				p, inside = ".", true
			}
			if (inside || r.prefix == ".") && !yield(p, v) {
				return
			}
		}
	}
}

// agree notes that both sides now have v at p, or that both lack it.
func (r *record) agree(p string, v version) {
	key := r.key(p)
	old := r.stored[key]
	if old.same(v) && v.Snapshot == "" {
		v.Snapshot = old.Snapshot
	}
	if old.same(v) {
		v.Renewed = old.Renewed
	}
	if _, changed := r.changes[key]; changed || v != old {
		r.changes[key] = v
	}
}

// noteRenewal adds the time that this copy has given to the file at p.
func (r *record) noteRenewal(p string, modified time.Time) {
	key := r.key(p)
	v, changed := r.changes[key]
	if !changed {
		v = r.stored[key]
	}
	v.Renewed = modified.UnixNano()
	r.changes[key] = v
}

// adopt corrects what both sides had at p before this copy.
func (r *record) adopt(p string, v version) {
	key := r.key(p)
	r.changes[key] = v
	put(r.stored, key, v)
}

func put(all versions, key string, v version) {
	if v.exists() || v.Pending != nil {
		all[key] = v
	} else {
		delete(all, key)
	}
}

// save merges the changes into the file, which other copies may have written meanwhile.
func (r *record) save(ctx context.Context) (err error) {
	if r.cacheDir == "" || len(r.changes) == 0 {
		return nil
	}
	if err := os.MkdirAll(r.cacheDir, 0o700); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lockPatience) // an interrupted copy is recorded too
	defer cancel()
	lock := flock.New(filepath.Join(r.cacheDir, "lock"))
	if _, err := lock.TryLockContext(ctx, time.Millisecond); ctx.Err() != nil { // other errors are of a file system without locks
		return fmt.Errorf("wait for another copy: %w", err)
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	var all versions
	if data := r.read(); bytes.Equal(data, r.data) {
		all = maps.Clone(r.stored)
	} else {
		all = decodeVersions(data)
	}
	for key, v := range r.changes {
		put(all, key, v)
	}
	return clientfile.Write(r.file(), 0o600, func(f *os.File) error { return gob.NewEncoder(f).Encode(all) })
}

const lockPatience = 30 * time.Second

package filecopy

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/gob"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// loadRecord returns the record of a local path and a workspace's. near is the local tree, and far the workspace's.
//
// Records of version 1, and those made through a coordinator that does not identify the workspace, may
// belong to a fork or to another cluster. Their entries count only if this workspace has had that content.
func (s Sync) loadRecord(ctx context.Context, local *Local, there *remote, near, far side) (*record, error) {
	at, w := pair{local.Path, path.Clean(there.path)}, there.workspace
	flags := []string{w.GetId(), w.GetRunner(), w.GetBranch()}
	unnamed := openRecord(s.CacheDir, at, flags...)
	r, claims := unnamed, versions(maps.Collect(unnamed.entries()))
	if there.id != "" {
		r = openRecord(s.CacheDir, at, there.id, w.GetBranch())
	}
	if s.CacheDir == "" || far.top == nil || there.id != "" && (r.covers(".") || r.shared(".").exists()) {
		return r, nil
	}
	if len(claims) == 0 && far.top.isDir() {
		claims = releasedClaims(s.CacheDir, at, flags, near.top)
	}
	if there.id == "" {
		r.stored, r.data = versions{}, nil
	}
	maps.DeleteFunc(claims, func(p string, v version) bool {
		return v.Kind == "dir" || !v.exists() || r.covers(p) || r.shared(p).exists()
	})
	proven, err := there.prove(ctx, claims, far)
	for p, v := range proven {
		v.Snapshot = ""
		r.adopt(p, v)
	}
	return r, err
}

// releasedRecord is a record of version 1. Each copied pair of directories had its own.
type releasedRecord struct {
	written time.Time
	// dir leads from the copied directory to the record's, and prefix the other way. One of them is ".".
	dir, prefix string
	files       map[string]struct {
		Size int64
		Sum  [sha256.Size]byte
	}
}

// releasedClaims merges the records of version 1 that have files below at. The latest one counts.
func releasedClaims(cacheDir string, at pair, flags []string, top *node) versions {
	const suffix = "synced.v1"
	if all, _ := fs.Glob(os.DirFS(cacheDir), "*."+suffix); len(all) == 0 {
		return nil
	}
	var found []releasedRecord
	read := func(dirs pair, r releasedRecord) {
		file := recordFile(cacheDir, suffix, append([]string{dirs.local, dirs.remote}, flags...))
		data, _ := os.ReadFile(file) // most directories have no record
		if info, err := os.Stat(file); err == nil && gob.NewDecoder(bytes.NewReader(data)).Decode(&r.files) == nil {
			r.written = info.ModTime()
			found = append(found, r)
		}
	}
	top.walkDirs(".", func(dir string) {
		read(pair{filepath.Join(at.local, dir), path.Join(at.remote, dir)}, releasedRecord{dir: dir})
	})
	prefix := ""
	for above, name, ok := at.parent(); ok; above, name, ok = above.parent() {
		prefix = name + "/" + prefix
		read(above, releasedRecord{prefix: prefix})
	}
	slices.SortFunc(found, func(a, b releasedRecord) int { return a.written.Compare(b.written) })
	claims := versions{}
	for _, r := range found {
		for name, f := range r.files {
			if p, ok := strings.CutPrefix(name, r.prefix); ok {
				p = path.Join(r.dir, p)
				claims[p] = version{Kind: "file", Size: f.Size, Content: string(f.Sum[:]), Executable: top.at(p).version().Executable}
			}
		}
	}
	return claims
}

// prove returns the claims whose content the workspace has at that path, or has in its history.
func (r *remote) prove(ctx context.Context, claims versions, far side) (versions, error) {
	proven, doubtful := versions{}, versions{}
	for p, v := range claims {
		n, err := far.find(ctx, p)
		if err != nil {
			return nil, err
		}
		if n.version().same(v) {
			proven[p] = v
		} else {
			doubtful[p] = v
		}
	}
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(8)
	for p, v := range doubtful {
		g.Go(func() error {
			had, err := r.hasHad(ctx, p, v, nil)
			mu.Lock()
			defer mu.Unlock()
			if had {
				proven[p] = v
			}
			return err
		})
	}
	err := g.Wait()
	return proven, err
}

// hasHad searches the history of p for v. If until is set, it stops at the newest revision whose file meets that.
func (r *remote) hasHad(ctx context.Context, p string, v version, until func(*skerryv1.FileInfo) bool) (bool, error) {
	req := &skerryv1.FileHistoryRequest{Workspace: r.workspace, Path: literal(path.Join(r.path, p)), Limit: 1000}
	for {
		res, err := r.api.FileHistory(ctx, connect.NewRequest(req))
		if isAboutPath(err) || connect.CodeOf(err) == connect.CodeInvalidArgument {
			return false, nil
		} else if err != nil {
			return false, err
		}
		for _, change := range res.Msg.Revisions {
			if until != nil && until(change.File) {
				return false, nil
			}
			if change.PreviousDigest == contentDigest(v.Content) || hasContent(change.File, v.Content) {
				return true, nil
			}
		}
		if req.PageToken = res.Msg.NextPageToken; req.PageToken == "" {
			return false, nil
		}
	}
}

func contentDigest(content string) string { return fmt.Sprintf("sha256:%x", content) }

// hasContent reports whether a file or symlink has a version.Content, which is not empty.
func hasContent(file *skerryv1.FileInfo, content string) bool {
	return content != "" && (file.GetDigest() == contentDigest(content) || file.GetSymlinkTarget() == content)
}

package workspace

import (
	"context"
	"errors"
	"io/fs"

	"skerry.internal/cas"
	"skerry.internal/internal/api/action"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// List asks for entries below a directory.
type List struct {
	Path      string
	Glob      *Glob // nil: all
	Recursive bool
	Limit     int
	After     string // raw path of the last entry of the page before
	// SkipIgnored omits what .gitignore files exclude.
	SkipIgnored bool
}

// List gives entries in order of their raw paths, and whether more follow.
// A recursive list has ignored entries last.
// Symlinks are listed, not followed; names that the floor hides are left out.
func (v *View) List(ctx context.Context, req List) (files []*skerryv1.FileInfo, more bool, err error) {
	dir, resolved, err := v.Lookup(ctx, req.Path, true)
	if err != nil {
		return nil, false, err
	}
	if dir.Type != cas.TypeDir {
		return nil, false, notAFile("", "%s is a %s, not a directory", Display(resolved), dir.Type).
			Suggest("read it with %s", action.ReadFile)
	}
	walk := treeWalk{view: v, glob: req.Glob, from: req.After, dirs: true, shallow: !req.Recursive, skipIgnored: req.SkipIgnored}
	walk.visit = func(p string, e cas.Entry) error {
		if p == req.After {
			return nil
		}
		if len(files) == req.Limit {
			return fs.SkipAll
		}
		files = append(files, FileInfo(p, e))
		return nil
	}
	if err = walk.below(ctx, dir, resolved); errors.Is(err, fs.SkipAll) {
		return files, true, nil
	}
	return files, false, storeError("path", err)
}

// compareWalk orders paths as a depth-first walk in raw-byte name order does.
// Paths of thousands of levels are compared by the thousand: what they have in
// common is passed over in blocks.
func compareWalk(a, b string) int {
	const block = 256
	for len(a) > block && len(b) > block && a[:block] == b[:block] {
		a, b = a[block:], b[block:]
	}
	for i := range min(len(a), len(b)) {
		if a[i] == b[i] {
			continue
		}
		switch { // a name that ends comes before those that go on
		case a[i] == '/':
			return -1
		case b[i] == '/':
			return 1
		}
		return int(a[i]) - int(b[i])
	}
	return len(a) - len(b)
}

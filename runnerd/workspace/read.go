package workspace

import (
	"context"
	"errors"
	"runtime"
	"sync"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/cas"
	"skerry.internal/internal/api/action"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// reader opens the views of one runner, which share its CPUs for searches.
type reader struct {
	store     *cas.Store
	floor     Floor
	searching chan struct{} // a slot per CPU
	skimmers  sync.Pool
}

func newReader(store *cas.Store, floor Floor) *reader {
	return &reader{store: store, floor: floor, searching: make(chan struct{}, runtime.GOMAXPROCS(0)), skimmers: sync.Pool{New: func() any { return store.Skimmer() }}}
}

// snapshot opens a tree of the store. The zero digest is the empty tree.
func (r *reader) snapshot(tree cas.Digest) *View { return &View{reader: r, Tree: tree} }

// live opens a directory of the host.
func (r *reader) live(dir string) *View { return &View{reader: r, live: true, dir: dir} }

// View reads one committed snapshot of a workspace (I4): what runs in the
// workspace meanwhile does not show. LiveView returns one of the directory itself.
type View struct {
	Tree   cas.Digest
	reader *reader
	live   bool
	dir    string
	// sensitive lifts the floor.
	sensitive bool
}

// WithSensitive returns a view that also shows credential paths. It is for copying
// files, never for a read that a model gets.
func (v *View) WithSensitive() *View {
	all := *v
	all.sensitive = true
	return &all
}

func (v *View) floor() Floor { return Floor{AllowSecrets: v.sensitive || v.reader.floor.AllowSecrets} }

func (v *View) source() fileSource {
	if v.live {
		return liveSource(v.dir)
	}
	return snapshotSource{v.reader, v.Tree}
}

// Digest is the snapshot's digest; "" for a live view and before the first commit.
func (v *View) Digest() string { return v.Tree.String() }

// Lookup finds a path. follow resolves symlinks inside the tree; without it a
// final symlink is given as itself. The floor for reads is checked on what was
// asked for and on what it led to.
func (v *View) Lookup(ctx context.Context, asked string, follow bool) (cas.Entry, string, error) {
	p, err := CleanPath("path", asked)
	if err != nil {
		return cas.Entry{}, "", err
	}
	floor := v.floor()
	if err := floor.CheckRead("path", p); err != nil {
		return cas.Entry{}, "", err
	}
	entry, resolved, err := resolvePrinted(ctx, v.source(), p, follow)
	if err != nil {
		return cas.Entry{}, "", storeError("path", err)
	}
	return entry, resolved, floor.CheckRead("path", resolved)
}

// Open is OpenContent for a committed view.
func (v *View) Open(ctx context.Context, asked string) (*cas.File, *skerryv1.FileInfo, error) {
	if v.live {
		return nil, nil, errors.ErrUnsupported
	}
	content, info, err := v.OpenContent(ctx, asked)
	file, _ := content.(*cas.File)
	return file, info, err
}

// OpenContent opens a regular file; symlinks inside the tree are followed.
func (v *View) OpenContent(ctx context.Context, asked string) (Content, *skerryv1.FileInfo, error) {
	entry, resolved, err := v.Lookup(ctx, asked, true)
	if err != nil {
		return nil, nil, err
	}
	if entry.Type != cas.TypeFile {
		return nil, nil, notAFile("", "%s is a %s, not a regular file", Display(resolved), entry.Type).
			Suggest("list it with %s", action.ListFiles)
	}
	file, entry, err := v.source().open(ctx, located{resolved, entry})
	if err != nil {
		return nil, nil, err
	}
	return file, FileInfo(resolved, entry), nil
}

// FileInfo shows an entry of a tree at its workspace-relative path.
func FileInfo(p string, e cas.Entry) *skerryv1.FileInfo {
	f := &skerryv1.FileInfo{Path: Display(p), Type: e.Type.String(), Mode: e.Mode, Mtime: timestamppb.New(e.MTime)}
	if f.Path != p {
		f.RawPath = []byte(p)
	}
	switch e.Type {
	case cas.TypeFile:
		f.Size, f.Digest = uint64(e.Size), e.Digest.String()
	case cas.TypeSymlink:
		f.SymlinkTarget = Display(e.Target)
	case cas.TypeDir:
	}
	return f
}

func clip(s string) string {
	const most = 80
	if len(s) > most {
		return s[:most] + "..."
	}
	return s
}

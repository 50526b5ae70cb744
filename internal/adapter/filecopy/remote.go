package filecopy

import (
	"context"
	"fmt"
	"io/fs"
	"path"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"skerry.internal/internal/base/shellword"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// remote is a directory in one snapshot of a workspace.
type remote struct {
	api       Files
	workspace *skerryv1.WorkspaceSelector
	// path is "" for the root. list resolves its symlinks, and sets the other fields.
	path string
	// beforeUpload lets the first read create the workspace, because the record of a copy needs its id.
	beforeUpload bool
	// id is the workspace's. An older coordinator leaves it empty.
	id       string
	snapshot string
	running  []string
}

func (r *remote) request(p string) *skerryv1.DownloadFileRequest {
	return &skerryv1.DownloadFileRequest{Workspace: r.workspace, Path: path.Join(r.path, p), Snapshot: r.snapshot, Live: new(false), BeforeUpload: r.beforeUpload}
}

// restoration takes a path below r's.
func (r *remote) restoration(snapshot, p string) Restoration {
	p = path.Join(r.path, p)
	command := "skerry workspace restore " + shellword.Quote(snapshot) + " --path " + shellword.Quote(literal(p))
	if r.id != "" {
		command += " --workspace " + shellword.Quote(r.id)
	}
	return Restoration{Path: p, Snapshot: snapshot, Command: command}
}

// literal spells a clean path so that a file call neither expands nor refuses it.
func literal(p string) string {
	if !utf8.ValidString(p) || strings.ContainsFunc(p, unicode.IsControl) {
		return strconv.Quote(p)
	}
	return "./" + p
}

// keeps reports whether the workspace still has a snapshot with this directory.
func (r *remote) keeps(ctx context.Context, snapshot string) bool {
	ctx, cancel := context.WithCancel(ctx)
	req := r.request("")
	req.Snapshot, req.Manifest, req.SkipIgnored = snapshot, true, true
	d, err := OpenDownload(ctx, r.api, req)
	cancel() // the header is enough
	if err == nil {
		d.Close()
	}
	return err == nil
}

// list reads the manifest. A missing directory is an error only if it is required.
func (r *remote) list(ctx context.Context, all, required bool) (side, error) {
	req := r.request("")
	req.Manifest, req.SkipIgnored = true, !all
	d, id, err := openDownload(ctx, r.api, req)
	r.id = id
	if p := problem.Of(err); !required && p.GetReason() == problem.NotFound && p.GetField() == "path" {
		return side{above: r.scope(nil)}, nil
	} else if err != nil {
		return side{}, err
	}
	defer d.Close()
	if d.Info.Type == "file" { // an older cluster ignores the manifest field
		return side{}, fmt.Errorf("%s is a file, not a directory; name a directory, or copy it as a single file", r.path)
	}
	r.path = pathOf(d.Info)
	r.snapshot, r.running = d.stream.Msg().Snapshot, d.Running
	top := &node{mode: fs.ModeDir, modified: d.Info.Mtime.AsTime()}
	above, err := d.readManifest(r.path, top)
	return side{top: top, above: r.scope(above), read: r.read}, err
}

func (r *remote) read(ctx context.Context, p string, dir *node) error {
	req := r.request(p)
	req.Manifest = true
	d, err := OpenDownload(ctx, r.api, req)
	if err != nil {
		return err
	}
	defer d.Close()
	_, err = d.readManifest(req.Path, dir)
	return err
}

// scope applies the .gitignore files above the directory, which itself is never ignored.
func (r *remote) scope(ignoreFiles map[string]string) (s scope) {
	for name := range strings.FieldsFuncSeq(r.path, func(c rune) bool { return c == '/' }) {
		s.rules = s.rules.With(s.prefix, ignoreFiles[strings.TrimSuffix(s.prefix, "/")])
		s.prefix += name + "/"
	}
	s.lower = strings.ToLower(s.prefix)
	return s
}

// readManifest fills top, the directory at, and returns the .gitignore files by directory.
func (d *Download) readManifest(at string, top *node) (map[string]string, error) {
	top.children = map[string]*node{}
	dirs, ignoreFiles := map[string]*node{"": top}, map[string]string{}
	for d.stream.Receive() {
		for _, e := range d.stream.Msg().Manifest {
			if err := addEntry(dirs, e); err != nil {
				return nil, err
			}
		}
		for _, f := range d.stream.Msg().IgnoreFiles {
			ignoreFiles[string(f.Directory)] = string(f.Text)
		}
	}
	for p, dir := range dirs {
		dir.ignoreFile = ignoreFiles[path.Join(at, p)]
	}
	return ignoreFiles, d.stream.Err()
}

var entryTypes = map[string]fs.FileMode{"file": 0, "dir": fs.ModeDir, "symlink": fs.ModeSymlink}

// addEntry adds e to its parent in dirs, whose keys are empty or end with a slash.
func addEntry(dirs map[string]*node, e *skerryv1.ManifestEntry) error {
	p := string(e.Path)
	above, name := path.Split(p)
	kind, known := entryTypes[e.Type]
	if parent := dirs[above]; !known || parent == nil || parent.children[name] != nil || name == "" || name == "." || name == ".." {
		return fmt.Errorf("the runner's list of files has the invalid entry %.200q; report this to an admin", p)
	}
	n := &node{mode: kind | fs.FileMode(e.Mode&0o777), size: int64(e.Size), modified: time.Unix(0, e.ModifiedNs), target: string(e.SymlinkTarget), private: e.Sensitive}
	copy(n.sum[:], e.Sha256)
	if n.isDir() && !e.Ignored && !e.Sensitive {
		n.children, dirs[p+"/"] = map[string]*node{}, n
	}
	dirs[above].children[name] = n
	return nil
}

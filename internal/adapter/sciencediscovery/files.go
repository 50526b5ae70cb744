package sciencediscovery

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/google/uuid"
	bolt "go.etcd.io/bbolt"

	"skerry.internal/client"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const snapshotTable table[snapshot] = "snapshots"

// files serves the routes below /remote-workspace.
type files struct {
	agents  *agents
	queues  *queues
	db      *bolt.DB
	dataDir string
	log     *slog.Logger
}

// selection names files and directories of a workspace. No paths select everything.
type selection struct {
	Workspace string
	Paths     []string
}

type snapshot struct {
	Selection selection
	Slot      int
	Digest    string // empty before the first commit
}

func (s *files) register(m router) {
	m.route("GET /remote-workspace/files", http.StatusOK, func(r *http.Request) (any, error) {
		return s.list(r, selection{Workspace: r.URL.Query().Get("workspace")})
	})
	m.route("POST /remote-workspace/files", http.StatusOK, withBody(s.list))
	m.route("GET /remote-workspace/file", http.StatusOK, s.read)
	m.route("PUT /remote-workspace/file", http.StatusCreated, s.write)
	m.route("PUT /remote-workspace/transfer-file", http.StatusCreated, s.transfer)
	m.route("POST /remote-workspace/snapshots", http.StatusCreated, withBody(s.capture))
	m.route("GET /remote-workspace/snapshots/{id}/file", http.StatusOK, s.readSnapshot)
	m.route("DELETE /remote-workspace", http.StatusOK, s.empty)
}

func checkPaths(paths ...string) error {
	if len(paths) > 50 {
		return errors.New("paths: at most 50 are allowed")
	}
	for _, p := range paths {
		if !fs.ValidPath(p) || p == "." || strings.ContainsAny(p, "\\\x00") || utf8.RuneCountInString(p) > 2000 {
			return fmt.Errorf("path: %.100q must be relative, with at most 2000 characters and no backslash or empty or dot segment", p)
		}
	}
	return nil
}

func (s *files) open(ctx context.Context, key string, paths ...string) (workspace, error) {
	if err := checkPaths(paths...); err != nil {
		return workspace{}, err
	}
	return s.agents.of(ctx, key)
}

func (sel selection) covers(file string) bool {
	return len(sel.Paths) == 0 || slices.ContainsFunc(sel.Paths, func(p string) bool { return strings.HasPrefix(file+"/", p+"/") })
}

// expand returns the selected entries, sorted.
func (sel selection) expand(ctx context.Context, api *client.Client, digest string) ([]*skerryv1.FileInfo, error) {
	if len(sel.Paths) == 0 {
		return allEntries(ctx, api, listing(digest, "", true))
	}
	found, err := statEntries(ctx, api, digest, sel.Paths)
	if err != nil {
		return nil, err
	}
	for _, p := range sel.Paths {
		below, err := allEntries(ctx, api, listing(digest, p, true))
		if err != nil && !unlistable(err) {
			return nil, err
		}
		for _, f := range below {
			if sel.covers(f.Path) { // not behind a symlink
				found[f.Path] = f
			}
		}
	}
	return slices.SortedFunc(maps.Values(found), byPath), nil
}

func (s *files) list(r *http.Request, sel selection) (any, error) {
	w, err := s.open(r.Context(), sel.Workspace, sel.Paths...)
	if err != nil {
		return nil, err
	}
	found, err := sel.expand(r.Context(), w.Client, "")
	out := []object{}
	for _, f := range slices.DeleteFunc(found, irregular) {
		out = append(out, object{"path": f.Path, "size": f.Size, "modifiedAt": isoStamp(f.Mtime)})
	}
	return out, err
}

func (s *files) read(r *http.Request) (any, error) {
	q := r.URL.Query()
	w, err := s.open(r.Context(), q.Get("workspace"), q.Get("path"))
	if err != nil {
		return nil, err
	}
	return download(r.Context(), w.Client, "", q.Get("path"))
}

// head returns the digest of the last commit, or "".
func (w workspace) head(ctx context.Context) (string, error) {
	res, err := call(ctx, w.Files.ListFiles, &skerryv1.ListFilesRequest{Limit: 1, Live: new(false)})
	return res.GetSnapshot(), err
}

func (s *files) capture(r *http.Request, sel selection) (any, error) {
	w, err := s.open(r.Context(), sel.Workspace, sel.Paths...)
	if err != nil {
		return nil, err
	}
	var found []*skerryv1.FileInfo
	digest, err := w.head(r.Context())
	if digest != "" {
		found, err = sel.expand(r.Context(), w.Client, digest)
	}
	if err != nil {
		return nil, err
	}
	id, entries, omitted := uuid.NewString(), []object{}, omittedEntries(found)
	for _, f := range slices.DeleteFunc(found, irregular) {
		if f.RawPath != nil {
			return nil, fmt.Errorf("the name %.200q is not UTF-8; rename the file, or select other paths", f.RawPath)
		}
		entries = append(entries, object{"path": f.Path, "size": f.Size, "sha256": strings.TrimPrefix(f.Digest, "sha256:"), "executable": f.Mode & 0o111})
	}
	if len(omitted) > 0 {
		s.log.Warn("the snapshot omits symlinks or empty directories", "workspace", sel.Workspace, "snapshot", id, "count", len(omitted), "first", omitted[0]["path"])
	}
	return object{"id": id, "workspace": sel.Workspace, "capturedAt": isoTime(time.Now()), "files": entries, "omitted": omitted}, snapshotTable.put(s.db, id, snapshot{sel, w.slot, digest})
}

// omittedEntries lists what the protocol cannot carry: symlinks and empty directories.
func omittedEntries(found []*skerryv1.FileInfo) []object {
	parents, omitted := map[string]bool{}, []object{}
	for _, f := range found {
		parents[path.Dir(f.Path)] = true
	}
	for _, f := range found {
		if irregular(f) && !parents[f.Path] {
			omitted = append(omitted, object{"path": f.Path, "type": f.Type})
		}
	}
	return omitted
}

func (s *files) readSnapshot(r *http.Request) (any, error) {
	q := r.URL.Query()
	snap, err := snapshotTable.get(s.db, r.PathValue("id"))
	if err := cmp.Or(err, checkPaths(q.Get("path"))); err != nil {
		return nil, err
	}
	if snap.Digest == "" || snap.Selection.Workspace != q.Get("workspace") || !snap.Selection.covers(q.Get("path")) {
		return nil, errors.New("the workspace has no such snapshot with this file")
	}
	api, err := s.agents.at(r.Context(), snap.Slot)
	if err != nil {
		return nil, err
	}
	return download(r.Context(), api, snap.Digest, q.Get("path"))
}

// empty uses a command, because file calls do not delete protected names such as .git.
func (s *files) empty(r *http.Request) (any, error) {
	ctx := r.Context()
	w, err := s.open(ctx, r.URL.Query().Get("workspace"))
	if err != nil {
		return nil, err
	}
	return object{"deleted": true}, s.queues.do(ctx, w.slot, func() error {
		res, err := call(ctx, w.Executions.RunShell, &skerryv1.RunShellRequest{Command: "chmod -R u+rwX . && find . -mindepth 1 -delete",
			Options: &skerryv1.RunOptions{Background: true, IdempotencyKey: rand.Text(), Network: skerryv1.NetworkNone}})
		if err != nil {
			return err
		}
		e, err := awaitExecution(ctx, w.Client, res.Execution.GetId())
		if err != nil || e.State != skerryv1.StateCompleted {
			return cmp.Or(err, fmt.Errorf("the workspace was not emptied: %s%s", failure(e.GetVerdict()), e.GetStderr().GetText()))
		}
		return s.agents.release(w)
	})
}

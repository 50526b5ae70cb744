package console

import (
	"path"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// place is the workspace, snapshot and path that a URL names.
type place struct {
	// Workspaces are those that the visitor can choose. It is empty unless the page offers the choice.
	Workspaces     []*skerryv1.Workspace
	Workspace      string
	Snapshot, Path string
}

// placeOf requires a workspace id, because a call without one would create a workspace.
func placeOf(v *visit) (place, error) {
	p := place{Workspace: v.Query("ws"), Snapshot: v.Query("snapshot"), Path: v.Query("path")}
	if p.Workspace == "" {
		return p, problem.Invalid("ws", "open the file from the Files page", "is missing")
	}
	return p, nil
}

// choosePlace is placeOf with a default: the visitor's first workspace, if there is one.
func choosePlace(v *visit) (place, error) {
	list, err := call(v, v.api.workspaces.ListWorkspaces, &skerryv1.ListWorkspacesRequest{Descendants: true})
	p := place{Workspaces: list.GetWorkspaces(), Workspace: v.Query("ws"), Snapshot: v.Query("snapshot"), Path: v.Query("path")}
	if p.Workspace == "" && len(p.Workspaces) > 0 {
		p.Workspace = p.Workspaces[0].Id
	}
	return p, err
}

func (p place) selector() *skerryv1.WorkspaceSelector {
	return &skerryv1.WorkspaceSelector{Id: p.Workspace}
}

// Link returns the URL of a page for another path in the same snapshot.
func (p place) Link(page, path string) string {
	return link(page, "ws", p.Workspace, "snapshot", p.Snapshot, "path", path)
}

// Parents returns the directories above the path, outermost first.
func (p place) Parents() (dirs []string) {
	for dir := path.Dir(strings.Trim(p.Path, "/")); dir != "."; dir = path.Dir(dir) {
		dirs = append(dirs, dir)
	}
	slices.Reverse(dirs)
	return dirs
}

// listing is a place with one response about it. Err leaves the choice of workspace usable.
type listing[T any] struct {
	place
	List *T
	Err  error
}

func listAt[T any](v *visit, load func(place) (*T, error)) (any, error) {
	p, err := choosePlace(v)
	d := listing[T]{place: p}
	if err == nil && p.Workspace != "" {
		d.List, d.Err = load(p)
	}
	return d, err
}

func filesPage(v *visit) (any, error) {
	return listAt(v, func(p place) (*skerryv1.ListFilesResponse, error) {
		return call(v, v.api.files.ListFiles, &skerryv1.ListFilesRequest{
			Workspace: p.selector(), Snapshot: p.Snapshot, Path: p.Path, Limit: 200, PageToken: v.Query("page"), Live: new(false)})
	})
}

func historyPage(v *visit) (any, error) {
	return listAt(v, func(p place) (*skerryv1.HistoryResponse, error) {
		return call(v, v.api.workspaces.History, &skerryv1.HistoryRequest{Workspace: p.selector(), Limit: rowsPerPage, PageToken: v.Query("page")})
	})
}

type fileData struct {
	place
	// File is nil if the snapshot has a directory or nothing at the path.
	File      *skerryv1.ReadFileResponse
	Directory bool
	Preview   preview
	History   *skerryv1.FileHistoryResponse
}

func filePage(v *visit) (any, error) {
	p, err := placeOf(v)
	if err != nil {
		return nil, err
	}
	line, err := v.number("line")
	if err != nil {
		return nil, err
	}
	d := fileData{place: p}
	file, readErr := readFile(v, p, uint64(line))
	switch {
	case isDirectory(readErr):
		d.Directory = true
		return d, nil
	case readErr == nil:
		d.File, d.Preview = file, previewOf(v, p.Path, p.Link("raw", p.Path), file)
	case !isAbsent(readErr):
		return nil, readErr
	}
	d.History, err = call(v, v.api.files.FileHistory, &skerryv1.FileHistoryRequest{Workspace: p.selector(), Path: p.Path, Limit: 20, PageToken: v.Query("page")})
	if readErr != nil && len(d.History.GetRevisions()) == 0 {
		return nil, readErr
	}
	return d, err
}

func isDirectory(readErr error) bool {
	return readErr != nil && problem.Of(readErr).GetReason() == problem.NotAFile
}

func isAbsent(readErr error) bool {
	return connect.CodeOf(readErr) == connect.CodeNotFound && problem.Of(readErr).GetField() == "path"
}

func readFile(v *visit, p place, line uint64) (*skerryv1.ReadFileResponse, error) {
	return call(v, v.api.files.ReadFile, &skerryv1.ReadFileRequest{Workspace: p.selector(), Snapshot: p.Snapshot, Path: p.Path, Offset: line, Live: new(false)})
}

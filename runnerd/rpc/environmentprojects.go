package rpc

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"path"
	"slices"
	"sync"

	"skerry.internal/envmgr"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/pyproject"
	"skerry.internal/runnerd/workspace"
)

// workspacePackages stores the projects, sdists and wheels that packages names, and
// returns the other entries. On success the caller must pass wheels to letGo.
func (s environmentCalls) workspacePackages(ctx context.Context, h http.Header, packages []string) (rest []string, wheels []envmgr.Wheel, err error) {
	for i, text := range packages {
		field := fmt.Sprintf("packages[%d]", i)
		entry, local, err := pyproject.Parse(field, text)
		if !local {
			rest = append(rest, text)
			continue
		}
		if err == nil && !slices.Contains(packages[:i], text) {
			wheels, err = s.addWorkspacePackage(ctx, h, field, entry, wheels)
		}
		if err != nil {
			s.letGo(ctx, wheels, err)
			return nil, nil, inField(field, err)
		}
	}
	return rest, wheels, nil
}

// addWorkspacePackage appends the entry to wheels, which it returns unchanged on failure.
func (s environmentCalls) addWorkspacePackage(ctx context.Context, h http.Header, field string, e pyproject.Entry, wheels []envmgr.Wheel) ([]envmgr.Wheel, error) {
	w, store := envmgr.Wheel{Name: path.Base(e.Path), Editable: e.Editable, Extras: e.Extras}, s.storePackageFile
	if !e.File {
		w.Name, store = fmt.Sprintf("project%d.tar", len(wheels)), s.storeProject
	}
	switch {
	case h.Get(skerryv1.HeaderWorkspace) == "":
		return wheels, problem.Missing(field, "no such file: you have no workspace on this runner yet")
	case len(wheels) == envmgr.MaxPackages:
		return wheels, problem.Limit(field, fmt.Sprintf("%d workspace packages", envmgr.MaxPackages), "use several calls")
	case slices.ContainsFunc(wheels, func(other envmgr.Wheel) bool { return other.Name == w.Name }):
		return wheels, problem.Invalid(field, "remove one of them", "an earlier entry has the same file name")
	}
	v, err := viewOf(ctx, s.workspaces, h, "")
	if err == nil {
		err = store(ctx, v, field, e.Path, &w)
	}
	if err != nil {
		return wheels, err
	}
	return append(wheels, w), nil
}

func (s environmentCalls) storePackageFile(ctx context.Context, v *workspace.View, _, file string, w *envmgr.Wheel) error {
	content, _, err := v.Open(ctx, file)
	if err != nil {
		return err
	}
	defer func() { _ = content.Close() }()
	w.SHA256, w.Bytes, err = s.wheels.Put(content, maxWheel)
	return err
}

func (s environmentCalls) storeProject(ctx context.Context, v *workspace.View, field, dir string, w *envmgr.Wheel) error {
	project, err := pyproject.Scan(ctx, v, field, dir)
	if err != nil {
		return err
	}
	from, to := io.Pipe()
	var writer sync.WaitGroup
	writer.Go(func() { _ = to.CloseWithError(project.Archive(ctx, to)) })
	w.Project = project.Dir
	w.SHA256, w.Bytes, err = s.wheels.Put(from, maxWheel)
	_ = from.Close()
	writer.Wait()
	return err
}

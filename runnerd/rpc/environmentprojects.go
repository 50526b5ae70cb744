package rpc

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"

	"skerry.internal/envmgr"
	"skerry.internal/internal/format/depfile"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/environment/pyproject"
	"skerry.internal/runnerd/workspace"
)

// uploads stores the workspace files that a request names, and adds them to it.
type uploads struct {
	environmentCalls
	header    http.Header
	requested *requested
}

func (u uploads) view(ctx context.Context, field string) (*workspace.View, error) {
	switch {
	case u.header.Get(skerryv1.HeaderWorkspace) == "":
		return nil, problem.Missing(field, "no such file: you have no workspace on this runner yet")
	case len(u.requested.wheels) == envmgr.MaxPackages:
		return nil, problem.Limit(field, fmt.Sprintf("%d workspace packages", envmgr.MaxPackages), "use several calls")
	}
	return viewOf(ctx, u.workspaces, u.header, "")
}

// addFile adds the local packages and directories of the request's file, whose paths are
// relative to dir. sent reports that the file is not the workspace's.
func (u uploads) addFile(ctx context.Context, dir string, sent bool) error {
	f := u.requested.file
	u.requested.warnings = slices.Concat(f.Warnings, ignoredVariables(f))
	if sent && f.Standalone != "" {
		w := envmgr.Wheel{Project: ".", Options: "--only-deps"}
		return cmp.Or(u.addArchive(ctx, pyproject.Standalone(f.Standalone), w), u.addLinks(ctx, dir, sent))
	}
	var entries []depfile.Entry
	for _, e := range f.Local {
		if sent && strings.HasSuffix(e.Text, " --only-deps") {
			u.warn(e.At, "the dependencies are dynamic, so they are those of the project in the workspace's root")
		}
		entries = append(entries, depfile.Entry{Text: below(dir, e.Text), At: e.At})
	}
	if f.LockedLocal {
		if err := u.requireUploaded(ctx, entries); err != nil {
			return err
		}
	}
	if err := u.addPackages(ctx, entries); err != nil {
		return err
	}
	return u.addLinks(ctx, dir, sent)
}

func (u uploads) warn(at, text string) {
	u.requested.warnings = append(u.requested.warnings, at+": "+text)
}

// addPackages stores the projects, sdists and wheels among the entries, and keeps the others as packages.
func (u uploads) addPackages(ctx context.Context, entries []depfile.Entry) error {
	seen := map[string]bool{}
	for _, e := range entries {
		entry, local, err := pyproject.Parse(e.At, e.Text)
		if !local && strings.HasPrefix(e.At, "packages[") {
			u.requested.packages = append(u.requested.packages, e.Text)
			continue
		}
		if !local {
			err = problem.Invalid(e.At, "give a path such as ./project", "%.80q is not a path in the workspace", e.Text)
		}
		if err == nil && !seen[e.Text] {
			err = u.addPackage(ctx, e.At, entry)
		}
		if seen[e.Text] = true; err != nil {
			return inField(e.At, err)
		}
	}
	return nil
}

func (u uploads) addPackage(ctx context.Context, field string, e pyproject.Entry) error {
	v, err := u.view(ctx, field)
	if err != nil {
		return err
	}
	w := envmgr.Wheel{Name: path.Base(e.Path), Editable: e.Editable, Extras: e.Extras, Marker: e.Marker, Options: e.Options}
	if e.Marker != "" && !exists(ctx, v, e.Path) { // such as another platform's wheel
		u.warn(field, "skipped: it has a marker, and the workspace does not have it")
		return nil
	}
	if e.File {
		return u.addPackageFile(ctx, v, field, e, w)
	}
	project, err := pyproject.Scan(ctx, v, field, e.Path)
	if err != nil {
		return err
	}
	w.Project = project.Dir
	return u.addArchive(ctx, project, w)
}

func exists(ctx context.Context, v *workspace.View, name string) bool {
	_, _, err := v.Lookup(ctx, name, true)
	return err == nil
}

func (u uploads) addPackageFile(ctx context.Context, v *workspace.View, field string, e pyproject.Entry, w envmgr.Wheel) error {
	if slices.ContainsFunc(u.requested.wheels, func(other envmgr.Wheel) bool { return other.Name == w.Name }) {
		return problem.Invalid(field, "remove one of them", "an earlier entry has the same file name")
	}
	content, _, err := v.Open(ctx, e.Path)
	if err != nil {
		return err
	}
	defer func() { _ = content.Close() }()
	if w.SHA256, w.Bytes, err = u.wheels.Put(content, maxWheel); err != nil {
		return err
	}
	if u.requested.wheels = append(u.requested.wheels, w); e.Hashes == "" {
		return nil
	}
	stored, err := u.wheels.Open(w.SHA256)
	if err != nil {
		return err
	}
	defer func() { _ = stored.Close() }()
	return e.Verify(field, stored)
}

func (u uploads) addArchive(ctx context.Context, project *pyproject.Project, w envmgr.Wheel) (err error) {
	from, to := io.Pipe()
	var writer sync.WaitGroup
	writer.Go(func() { _ = to.CloseWithError(project.Archive(ctx, to)) })
	w.Name = fmt.Sprintf("project%d.tar", len(u.requested.wheels))
	w.SHA256, w.Bytes, err = u.wheels.Put(from, maxWheel)
	_ = from.Close()
	writer.Wait()
	if err == nil {
		u.requested.wheels = append(u.requested.wheels, w)
	}
	return err
}

// addLinks stores the workspace directories of --find-links. The file keeps the URLs and
// the host's directories, which the source policy decides on.
func (u uploads) addLinks(ctx context.Context, dir string, sent bool) error {
	f := u.requested.file
	if len(f.FindLinks) > envmgr.MaxChannels {
		return problem.Limit(f.Path, fmt.Sprintf("%d locations of --find-links", envmgr.MaxChannels), "put the packages in fewer directories")
	}
	var others []depfile.Link
	for _, link := range f.FindLinks {
		name, inside := strings.CutPrefix(path.Clean(link.Text)+"/", "/workspace/")
		if strings.Contains(link.Text, "://") || path.IsAbs(name) {
			others = append(others, link)
			continue
		}
		candidates := []string{path.Join(link.Dir, name), path.Join(dir, name)}
		if inside || sent {
			candidates = []string{path.Clean(name)}
		}
		if err := u.addLink(ctx, link.At, candidates); err != nil {
			return inField(link.At, err)
		}
	}
	f.FindLinks = others
	return nil
}

// addLink stores the first of the paths that exists.
func (u uploads) addLink(ctx context.Context, field string, paths []string) error {
	v, err := u.view(ctx, field)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(paths, func(name string) bool { return exists(ctx, v, name) })
	if i < 0 {
		u.warn(field, fmt.Sprintf("--find-links is ignored: the workspace has no %.120q; upload the packages to that path, which starts at the workspace root", paths[0]))
		return u.addArchive(ctx, pyproject.MissingLinks(paths[0]), envmgr.Wheel{Links: true})
	}
	links, err := pyproject.ScanLinks(ctx, v, paths[i])
	if err != nil {
		return err
	}
	return u.addArchive(ctx, links, envmgr.Wheel{Links: true})
}

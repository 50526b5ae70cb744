package rpc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"

	"skerry.internal/envmgr"
	"skerry.internal/internal/format/depfile"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/environment/pyproject"
	"skerry.internal/runnerd/workspace"
)

// packageRequest is a request to create an environment or to install packages.
type packageRequest interface {
	GetPackages() []string
	GetFile() string
	GetFileContents() map[string]string
}

// requested is a packageRequest after its files are read.
type requested struct {
	packages, warnings []string
	wheels             []envmgr.Wheel
	file               *depfile.File
}

// requested reads what m names. On success the caller must pass the wheels to letGo.
func (s environmentCalls) requested(ctx context.Context, h http.Header, m packageRequest) (r requested, err error) {
	if len(m.GetPackages()) > envmgr.MaxPackages {
		return r, problem.Limit("packages", fmt.Sprintf("%d entries", envmgr.MaxPackages), "use several calls, or a dependency file")
	}
	dir := "."
	choice, all, err := depfile.TakeChoice(joinEditable(m.GetPackages()))
	switch {
	case err != nil:
	case m.GetFile() != "" || len(m.GetFileContents()) > 0:
		r.file, dir, err = s.dependencyFile(ctx, h, m, choice)
	case len(choice) > 0:
		return r, problem.Invalid("packages", "give a lock as the file, or write an extra as NAME[EXTRA]", "%s chooses a part of a file, but there is none", slices.Min(slices.Collect(maps.Keys(choice))))
	}
	if err == nil {
		r.file, all, err = depfile.TakeOptions(r.file, all)
	}
	if bad := new(depfile.Error); errors.As(err, &bad) {
		return r, problem.Invalid(bad.At, bad.Remedy, "%s", bad.Message)
	} else if err != nil {
		return r, inField("file", err)
	}
	var entries []depfile.Entry
	for _, text := range all {
		entries = append(entries, depfile.Entry{Text: text, At: fmt.Sprintf("packages[%d]", len(entries))})
	}
	u := uploads{environmentCalls: s, header: h, requested: &r}
	if err = u.addPackages(ctx, entries); err == nil && r.file != nil {
		err = u.addFile(ctx, dir, len(m.GetFileContents()) > 0)
	}
	if err != nil {
		s.letGo(ctx, r.wheels, err)
	}
	return r, err
}

// ignoredVariables returns a warning for the variables of a file that commands do not get.
func ignoredVariables(f *depfile.File) []string {
	declared, err := depfile.Assign(f.Activation, map[string]string{"CONDA_PREFIX": envmgr.PrefixDir, "PATH": envmgr.PrefixDir + "/bin"})
	if err != nil { // the build reports it
		return nil
	}
	maps.Copy(declared, f.Variables)
	set := envmgr.CommandVariables(envmgr.Environment{}, envmgr.Revision{Declared: declared})
	ignored := slices.DeleteFunc(slices.Sorted(maps.Keys(declared)), func(name string) bool { _, ok := set[name]; return ok })
	if len(ignored) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s: the variables %.200q are ignored: they are reserved, or not valid", f.Path, strings.Join(ignored, " "))}
}

// joinEditable accepts "-e" and its path as two entries, as on pip's command line.
func joinEditable(packages []string) []string {
	out := slices.Clone(packages)
	for i := 0; i+1 < len(out); i++ {
		if out[i] == "-e" || out[i] == "--editable" {
			out = slices.Replace(out, i, i+2, "-e "+out[i+1])
		}
	}
	return out
}

// below makes an entry of depfile.File.Local relative to the workspace.
func below(dir, entry string) string {
	name, editable := strings.CutPrefix(entry, "-e ")
	if !path.IsAbs(name) {
		name = dir + "/" + name
	}
	if editable {
		return "-e " + name
	}
	return name
}

// dependencyFile parses the file of a request. Its local packages are relative to dir.
func (s environmentCalls) dependencyFile(ctx context.Context, h http.Header, m packageRequest, choice depfile.Choice) (f *depfile.File, dir string, err error) {
	if err := envmgr.CheckText("file", m.GetFile(), envmgr.MaxURL); err != nil {
		return nil, "", err
	}
	if len(m.GetFileContents()) > 0 {
		read := sentFiles(m.GetFileContents())
		f, err = parseFile(ctx, depfile.Request{Choice: choice, Exists: func(name string) bool { _, err := read(name); return err == nil }}, m.GetFile(), read)
		return f, ".", err
	}
	if h.Get(skerryv1.HeaderWorkspace) == "" {
		return nil, "", problem.Missing("file", "no such file: you have no workspace on this runner yet")
	}
	v, err := viewOf(ctx, s.workspaces, h, "")
	if err != nil {
		return nil, "", err
	}
	file := strings.TrimPrefix(m.GetFile(), "/workspace/")
	request := depfile.Request{Choice: choice, Dir: path.Join("/workspace", path.Dir(file)), Exists: func(name string) bool { return exists(ctx, v, name) }}
	f, err = parseFile(ctx, request, file, func(name string) ([]byte, error) {
		content, _, err := v.Open(ctx, name)
		if err != nil {
			return nil, err
		}
		defer func() { _ = content.Close() }()
		return io.ReadAll(io.LimitReader(content, depfile.MaxBytes+1))
	})
	if err != nil {
		return nil, "", err
	}
	if dir = path.Dir(f.Path); !f.FromFileDir {
		dir = projectRoot(ctx, v, dir)
	}
	return f, "./" + dir, nil
}

func parseFile(ctx context.Context, request depfile.Request, name string, read depfile.ReadFunc) (*depfile.File, error) {
	leave, err := parsing.Enter(ctx)
	if err != nil {
		return nil, err
	}
	defer leave()
	return request.Parse(ctx, name, read)
}

func sentFiles(contents map[string]string) depfile.ReadFunc {
	return func(name string) ([]byte, error) {
		for key, text := range contents {
			if path.Clean(key) == name {
				return []byte(text), nil
			}
		}
		return nil, problem.Invalid("", "add its text", "%.200q is not in fileContents", name)
	}
}

// projectRoot returns the directory in which pip would be run for a requirements
// file in dir: the nearest project that contains it, or else the workspace.
func projectRoot(ctx context.Context, v *workspace.View, dir string) string {
	for ; dir != "." && dir != "/"; dir = path.Dir(dir) {
		for _, name := range []string{"pyproject.toml", "setup.py"} {
			if _, _, err := v.Lookup(ctx, path.Join(dir, name), true); err == nil {
				return dir
			}
		}
	}
	return "."
}

// requireUploaded refuses a lock whose own packages are not in the workspace.
func (u uploads) requireUploaded(ctx context.Context, entries []depfile.Entry) error {
	for _, e := range entries {
		entry, local, err := pyproject.Parse(e.At, e.Text)
		if err != nil || !local || entry.Marker != "" { // addPackages reports these
			continue
		}
		names := []string{entry.Path}
		if !entry.File {
			names = []string{path.Join(entry.Path, "pyproject.toml"), path.Join(entry.Path, "setup.py")}
		}
		missing := problem.Invalid(e.At, depfile.LocalRemedy, "installs a package from a path, but the workspace has no %.200s", names[0])
		if u.header.Get(skerryv1.HeaderWorkspace) == "" {
			return missing
		}
		v, err := u.view(ctx, e.At)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(names, func(name string) bool { return exists(ctx, v, name) }) {
			return missing
		}
	}
	return nil
}

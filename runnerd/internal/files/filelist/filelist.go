// Package filelist decides which files count as a command's output, and names them for people.
package filelist

import (
	"maps"
	"slices"
	"strings"

	"skerry.internal/cas"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/treeedit"
	"skerry.internal/runnerd/workspace"
)

const (
	maxNamed = 20
	maxPath  = 200
)

// toolDirs are directories in which tools record times and ids, so that they differ in every run.
var toolDirs = []string{".git", "__pycache__", ".snakemake", ".ipynb_checkpoints", ".pytest_cache"}

// toolDir returns the tool's directory that contains path, or "".
func toolDir(path string) string {
	end := 0
	for name := range strings.SplitSeq(path, "/") {
		end += len(name) + 1
		if end < len(path) && slices.Contains(toolDirs, name) {
			return path[:end]
		}
	}
	return ""
}

// Secret reports whether a path may hold credentials.
func Secret(path string) bool { return (workspace.Floor{}).CheckRead("", path) != nil }

// IsResult reports whether a file is compared with the original: it is no secret, and not in a tool's directory.
func IsResult(path string) bool { return toolDir(path) == "" && !Secret(path) }

// Set is a set of paths. A tool's directory counts as one file, and secrets are left out.
type Set map[string]bool

// Add adds a path.
func (s Set) Add(path string) {
	if dir := toolDir(path); dir != "" {
		s[dir] = true
	} else if !Secret(path) {
		s[path] = true
	}
}

// AddChange adds the path of a change, unless that concerns only a directory.
func (s Set) AddChange(c treeedit.Change) {
	notDir := func(e *cas.Entry) bool { return e != nil && e.Type != cas.TypeDir }
	if notDir(c.Old) || notDir(c.New) {
		s.Add(c.Path)
	}
}

// List names the first files, with the tools' directories last.
func (s Set) List() *skerryv1.FileList {
	var files, dirs []string
	for _, path := range slices.Sorted(maps.Keys(s)) {
		if strings.HasSuffix(path, "/") {
			dirs = append(dirs, path)
		} else {
			files = append(files, path)
		}
	}
	out := &skerryv1.FileList{Total: uint32(len(s))}
	for _, path := range append(files, dirs...)[:min(len(s), maxNamed)] {
		out.Paths = append(out.Paths, Name(path))
	}
	return out
}

// Name is the printed form of a path, without the start of a long one.
func Name(path string) string {
	if len(path) > maxPath {
		path = "..." + strings.ToValidUTF8(path[len(path)-maxPath:], "")
	}
	return workspace.Display(path)
}

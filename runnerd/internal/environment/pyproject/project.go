package pyproject

import (
	"cmp"
	"context"
	"maps"
	"math"
	"path"
	"regexp"
	"slices"
	"strings"

	"skerry.internal/envmgr"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
)

const (
	// A top-level directory's data files are omitted if they exceed one of these limits.
	maxDataBytes = 32 << 20
	maxDataFiles = 5000
	// maxFiles limits the files that are kept.
	maxFiles = 200_000
)

var (
	sourceFile   = regexp.MustCompile(`(?i)\.(?:py[ix]?|px[di]|[ch](?:pp|xx)?|cc|cuh?|f(?:90)?|rs|toml|cfg|in|cmake|build|md|rst)$|^(?:readme|licen[cs]e|copying|version|requirements|cmakelists|makefile)`)
	derivedEntry = regexp.MustCompile(`(?:^|/)(?:__pycache__|[^/]+\.egg-info)$|^\.git/(?:lfs|annex)$|^build/(?:lib|temp|bdist)(?:\.[^/]*)?$`)
)

// Project is the part of a workspace directory that a build needs.
type Project struct {
	// Dir is the resolved path in the workspace, whose root is ".".
	Dir string

	view  *workspace.View
	field string
	files []*skerryv1.FileInfo
	// data has the files that are neither source code nor in a package, by top-level directory.
	data    map[string]*dataFiles
	kept    int
	omitted []string
	// flat archives files by their base names.
	flat bool
	// manifest is the text of a pyproject.toml that is not in the workspace.
	manifest string
	// needsGit is set if the build takes the version from the repository.
	needsGit bool
	// repository has the .git of a directory above the project.
	repository *Project
}

type dataFiles struct {
	files []*skerryv1.FileInfo
	bytes uint64
}

func (d *dataFiles) large() bool { return d.bytes > maxDataBytes || len(d.files) > maxDataFiles }

// Scan selects a project's files. It omits earlier build output, virtual
// environments and large data outside Python packages.
func Scan(ctx context.Context, v *workspace.View, field, dir string) (*Project, error) {
	p := &Project{view: v, field: field, data: map[string]*dataFiles{}}
	top, err := p.list(ctx, dir)
	if err != nil {
		return nil, err
	}
	if !has(top, "pyproject.toml", "setup.py") {
		return nil, envmgr.Refuse(envmgr.Invalid, field, "give the project's directory in the workspace", "%.80q has no pyproject.toml or setup.py", dir)
	}
	p.Dir = path.Dir(rawPath(top[0]))
	if err := p.findRepository(ctx); err != nil {
		return nil, err
	}
	if err := p.add(ctx, top, false); err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(p.data)) {
		if d := p.data[name]; d.large() {
			p.omitted = append(p.omitted, name)
		} else {
			p.files = append(p.files, d.files...)
		}
	}
	return p, nil
}

func (p *Project) list(ctx context.Context, dir string) ([]*skerryv1.FileInfo, error) {
	entries, _, err := p.view.List(ctx, workspace.List{Path: dir, Limit: math.MaxInt})
	return entries, err
}

func (p *Project) add(ctx context.Context, entries []*skerryv1.FileInfo, inPackage bool) error {
	for _, f := range entries {
		name := p.relative(f)
		if derivedEntry.MatchString(name) {
			continue
		}
		p.keep(f, inPackage)
		if p.kept > maxFiles {
			return envmgr.Refuse(envmgr.OverLimit, p.field, "move the project to its own directory, or install its wheel", "the project has more than %d files", maxFiles)
		}
		if f.Type != "dir" {
			continue
		}
		below, err := p.list(ctx, rawPath(f))
		if err == nil && !has(below, "pyvenv.cfg", "conda-meta", "CACHEDIR.TAG") {
			err = p.add(ctx, below, inPackage || name == "src" || name == ".git" && p.needsGit || has(below, "__init__.py"))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (p *Project) keep(f *skerryv1.FileInfo, inPackage bool) {
	group, _, nested := strings.Cut(p.relative(f), "/")
	if inPackage || f.Size <= maxDataBytes && sourceFile.MatchString(path.Base(f.Path)) {
		p.files = append(p.files, f)
		p.kept++
		return
	}
	if ext := path.Ext(group); !nested && f.Type != "dir" && ext != "" {
		group = "*" + ext
	}
	if p.data[group] == nil {
		p.data[group] = &dataFiles{}
	}
	if d := p.data[group]; !d.large() {
		d.files, d.bytes = append(d.files, f), d.bytes+f.Size
		p.kept++
	}
}

func (p *Project) relative(f *skerryv1.FileInfo) string {
	if p.flat {
		return path.Base(rawPath(f))
	}
	return strings.TrimPrefix(rawPath(f), p.Dir+"/")
}

func rawPath(f *skerryv1.FileInfo) string { return cmp.Or(string(f.RawPath), f.Path) }

func has(entries []*skerryv1.FileInfo, names ...string) bool {
	return slices.ContainsFunc(entries, func(f *skerryv1.FileInfo) bool { return slices.Contains(names, path.Base(f.Path)) })
}

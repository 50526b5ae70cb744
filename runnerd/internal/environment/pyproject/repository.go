package pyproject

import (
	"context"
	"io"
	"path"
	"regexp"
	"slices"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// gitVersioning matches the build tools that take a project's version from git.
var gitVersioning = regexp.MustCompile(`setuptools[-_](?:scm|git)|use_scm_version|hatch[-_]vcs|versioneer|versioningit|dynamic[-_]versioning|dunamai|\bpbr\b|source *= *["']scm`)

// findRepository includes the nearest .git, whatever its size, if the build needs it.
func (p *Project) findRepository(ctx context.Context) error {
	p.needsGit = slices.ContainsFunc([]string{"pyproject.toml", "setup.py", "setup.cfg"}, func(name string) bool { return p.mentions(ctx, name, gitVersioning) })
	for dir := p.Dir; p.needsGit; dir = path.Dir(dir) {
		entries, err := p.list(ctx, dir)
		if err != nil {
			return err
		}
		entries = slices.DeleteFunc(entries, func(f *skerryv1.FileInfo) bool { return path.Base(f.Path) != ".git" })
		if len(entries) > 0 && dir != p.Dir {
			p.repository = &Project{Dir: dir, view: p.view, field: p.field}
			return p.repository.add(ctx, entries, true)
		}
		if len(entries) > 0 || dir == path.Dir(dir) {
			break
		}
	}
	return nil
}

// mentions reports whether a file of the project exists and matches near its start.
func (p *Project) mentions(ctx context.Context, name string, pattern *regexp.Regexp) bool {
	content, _, err := p.view.Open(ctx, path.Join(p.Dir, name))
	if err != nil {
		return false
	}
	defer func() { _ = content.Close() }()
	text, err := io.ReadAll(io.LimitReader(content, 1<<20))
	return err == nil && pattern.Match(text)
}

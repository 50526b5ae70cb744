package workspace

import (
	"context"
	"strings"

	"skerry.internal/cas"
)

// treeWalk visits the files and symlinks below a directory in order of their
// raw paths. Symlinks are not followed, and what the floor hides is left out.
type treeWalk struct {
	view *View
	glob *Glob // on the path relative to where the walk begins; nil: all
	// from leaves out what comes before this path; "": nothing.
	from  string
	visit func(p string, e cas.Entry) error
}

// below walks the directory whose path is at.
func (t *treeWalk) below(ctx context.Context, dir cas.Entry, at string) error {
	var reached reach
	if t.glob != nil {
		reached = t.glob.start()
	}
	above := strings.ToLower(at[strings.LastIndexByte(at, '/')+1:])
	return t.dir(ctx, dir, at, above, reached)
}

func (t *treeWalk) dir(ctx context.Context, dir cas.Entry, at, above string, reached reach) error {
	entries, err := t.view.source().readDir(ctx, located{at, dir})
	if err != nil {
		return err
	}
	if at != "" {
		at += "/"
	}
	secrets := t.view.w.manager.cfg.Floor.AllowSecrets
	for _, e := range entries {
		lower := strings.ToLower(e.Name)
		if !secrets && (secretDir(above, lower) || (e.Type != cas.TypeDir && secretFile(lower))) {
			continue
		}
		next := reached
		if t.glob != nil {
			next = t.glob.step(reached, e.Name)
		}
		if err := t.entry(ctx, e, at, lower, next); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (t *treeWalk) entry(ctx context.Context, e cas.Entry, at, lower string, reached reach) error {
	isDir := e.Type == cas.TypeDir
	if t.glob != nil && ((isDir && !t.glob.open(reached)) || (!isDir && !t.glob.done(reached))) {
		return nil
	}
	p := at + e.Name
	if t.from != "" && compareWalk(p, t.from) < 0 && !strings.HasPrefix(t.from, p+"/") {
		return nil
	}
	if isDir {
		return t.dir(ctx, e, p, lower, reached)
	}
	return t.visit(p, e)
}

// files walks what asked names: a directory, or a file, which is then the only
// one and is matched by its name.
func (t *treeWalk) files(ctx context.Context, asked string) error {
	start, resolved, err := t.view.Lookup(ctx, asked, true)
	if err != nil {
		return err
	}
	if resolved == "." {
		resolved = ""
	}
	if start.Type == cas.TypeDir {
		return storeError("path", t.below(ctx, start, resolved))
	}
	name := resolved[strings.LastIndexByte(resolved, '/')+1:]
	if t.glob != nil && !t.glob.Match(name) {
		return nil
	}
	return t.visit(resolved, start)
}

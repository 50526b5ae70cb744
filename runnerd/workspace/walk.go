package workspace

import (
	"context"
	"path"
	"strings"

	"skerry.internal/cas"
	"skerry.internal/internal/api/sensitivepath"
	"skerry.internal/internal/filetools/pathglob"
)

// treeWalk visits the files and symlinks below a directory in order of their raw
// paths, with ignored ones in a second pass. Symlinks are not followed, and
// sensitive paths are left out.
type treeWalk struct {
	view *View
	glob *Glob // on the path relative to where the walk begins; nil: all
	// from leaves out what comes before this path; "": nothing.
	from        string
	visit       func(p string, e cas.Entry) error
	dirs        bool // visit directories too
	shallow     bool // one directory, in one pass
	skipIgnored bool

	ignore     ignorer
	secondPass bool
	deferred   bool // the first pass left something out
}

// below walks the directory whose path is at.
func (t *treeWalk) below(ctx context.Context, dir cas.Entry, at string) error {
	if at == "." {
		at = ""
	}
	var reached pathglob.Reach
	if t.glob != nil {
		reached = t.glob.pattern.Start(at)
	}
	t.ignore = ignorer{source: t.view.source(), searched: at}
	if t.shallow || t.skipIgnored {
		return t.dir(ctx, dir, at, reached)
	}
	// A page that ended on an ignored path resumes in the second pass.
	if t.deferred = t.from != ""; !t.deferred || !t.ignore.ignoredPath(ctx, t.from) {
		if err := t.dir(ctx, dir, at, reached); err != nil || !t.deferred {
			return err
		}
		t.from = ""
	}
	t.secondPass, t.ignore.stack, t.ignore.work = true, nil, 0
	return t.dir(ctx, dir, at, reached)
}

func (t *treeWalk) dir(ctx context.Context, dir cas.Entry, at string, reached pathglob.Reach) error {
	if at != "" {
		at += "/"
	}
	entries, err := t.ignore.readDir(ctx, at, dir)
	if err != nil {
		return err
	}
	secrets, above := t.view.floor().AllowSecrets, strings.ToLower(at)
	for _, e := range entries {
		if err := ctx.Err(); err != nil {
			return err
		}
		lower := strings.ToLower(e.Name)
		if !secrets && (sensitivepath.SecretDir(lower) || (e.Type != cas.TypeDir && sensitivepath.SecretFile(above, lower))) {
			continue
		}
		if err := t.entry(ctx, e, at+e.Name, reached); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func (t *treeWalk) entry(ctx context.Context, e cas.Entry, p string, reached pathglob.Reach) error {
	isDir := e.Type == cas.TypeDir
	visit, descend := t.dirs || !isDir, isDir && !t.shallow
	if t.from != "" && compareWalk(p, t.from) < 0 {
		visit, descend = false, descend && strings.HasPrefix(t.from, p+"/")
	}
	if t.glob != nil {
		reached = t.glob.pattern.Step(reached, e.Name)
		visit, descend = visit && t.glob.pattern.Done(reached), descend && t.glob.pattern.Open(reached)
	}
	if !visit && !descend {
		return nil
	}
	ignored := (t.skipIgnored || !t.shallow) && t.ignore.ignored(ctx, p, isDir)
	if ignored && !t.secondPass {
		t.deferred = true
		return nil
	}
	if visit && ignored == t.secondPass {
		if err := t.visit(p, e); err != nil {
			return err
		}
	}
	if descend {
		return t.dir(ctx, e, p, reached)
	}
	return nil
}

// files walks what asked names: a directory, or a file, which is then the only
// one and is matched by its name.
func (t *treeWalk) files(ctx context.Context, asked string) error {
	start, resolved, err := t.view.Lookup(ctx, asked, true)
	if err != nil {
		return err
	}
	if start.Type == cas.TypeDir {
		return storeError("path", t.below(ctx, start, resolved))
	}
	if g := t.glob; g != nil && !g.pattern.Done(g.pattern.Step(g.pattern.Start(path.Dir(resolved)), path.Base(resolved))) {
		return nil
	}
	return t.visit(resolved, start)
}

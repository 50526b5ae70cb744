package workspace

import (
	"context"
	"io"
	"path"
	"slices"
	"strings"

	"skerry.internal/cas"
	"skerry.internal/internal/filetools/gitignore"
)

const (
	// maxIgnoreBytes limits the .gitignore files that apply to one directory.
	maxIgnoreBytes = 64 << 10
	// maxIgnoreWork limits the pattern bytes that one call parses or tries to match.
	maxIgnoreWork = 256 << 20
	// ignoreParseCost is the work of parsing one byte.
	ignoreParseCost = 64
)

// ignoreDir is a directory with the rules that apply inside it.
type ignoreDir struct {
	prefix  string // with a trailing slash, or "" for the root
	entries []cas.Entry
	rules   gitignore.Rules
	bytes   int64
	ignored bool
}

func findEntry(entries []cas.Entry, name string) (cas.Entry, bool) {
	i, ok := slices.BinarySearchFunc(entries, name, func(e cas.Entry, name string) int { return strings.Compare(e.Name, name) })
	if !ok {
		return cas.Entry{}, false
	}
	return entries[i], true
}

// ignorer classifies paths, fastest in walk order. Rules that are unreadable or
// over a limit ignore nothing.
type ignorer struct {
	source fileSource
	// searched is the directory that the caller named. It is never ignored.
	searched string
	stack    []ignoreDir
	work     int
}

func (g *ignorer) ignored(ctx context.Context, p string, isDir bool) bool {
	return g.excludes(g.enter(ctx, p[:strings.LastIndexByte(p, '/')+1]), p, isDir)
}

// ignoredPath is ignored for a path of unknown type.
func (g *ignorer) ignoredPath(ctx context.Context, p string) bool {
	prefix, name := path.Split(p)
	d := g.enter(ctx, prefix)
	e, _ := findEntry(d.entries, name)
	return g.excludes(d, p, e.Type == cas.TypeDir)
}

func (g *ignorer) excludes(d ignoreDir, p string, isDir bool) bool {
	return d.ignored || path.Base(p) == ".git" || d.rules.IgnoresWithin(p, isDir, &g.work, maxIgnoreWork)
}

// enter returns the directory at prefix, or its outermost ignored or missing parent.
func (g *ignorer) enter(ctx context.Context, prefix string) ignoreDir {
	if g.stack == nil {
		g.stack = make([]ignoreDir, 1)
		if root, _, err := g.source.resolve(ctx, "", true); err == nil {
			g.load(ctx, &g.stack[0], root)
		}
	}
	for {
		top := g.stack[len(g.stack)-1]
		rest, below := strings.CutPrefix(prefix, top.prefix)
		if !below {
			g.stack = g.stack[:len(g.stack)-1]
			continue
		}
		if rest == "" || top.entries == nil {
			return top
		}
		name, _, _ := strings.Cut(rest, "/")
		p := top.prefix + name
		d := ignoreDir{prefix: p + "/", rules: top.rules, bytes: top.bytes, ignored: len(p) > len(g.searched) && g.excludes(top, p, true)}
		if e, ok := findEntry(top.entries, name); ok && e.Type == cas.TypeDir && !d.ignored {
			g.load(ctx, &d, e)
		}
		g.stack = append(g.stack, d)
	}
}

func (g *ignorer) load(ctx context.Context, d *ignoreDir, dir cas.Entry) {
	at := strings.TrimSuffix(d.prefix, "/")
	entries, err := g.source.readDir(ctx, located{at, dir})
	if err != nil {
		return
	}
	d.entries = entries
	e, ok := findEntry(entries, ".gitignore")
	if !ok || e.Type != cas.TypeFile || d.bytes+e.Size > maxIgnoreBytes || g.work >= maxIgnoreWork {
		return
	}
	f, _, err := g.source.open(ctx, located{path.Join(at, e.Name), e})
	if err != nil {
		return
	}
	defer func() { _ = f.Close() }()
	if text, err := io.ReadAll(io.LimitReader(f, e.Size)); err == nil {
		d.rules, d.bytes = d.rules.With(d.prefix, string(text)), d.bytes+e.Size
		g.work += ignoreParseCost*len(text) + len(d.rules)
	}
}

// readDir reuses the entries that were read for the directory's rules.
func (g *ignorer) readDir(ctx context.Context, prefix string, dir cas.Entry) ([]cas.Entry, error) {
	if d := g.enter(ctx, prefix); d.entries != nil {
		return d.entries, nil
	}
	return g.source.readDir(ctx, located{strings.TrimSuffix(prefix, "/"), dir})
}

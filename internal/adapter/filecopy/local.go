package filecopy

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
)

// scanner reads a local directory. It follows no symlink.
type scanner struct {
	root *os.Root
	// private are paths in root that are never read or changed.
	private []string
	// path is that of root.
	path string
	// all includes the contents of ignored directories.
	all     bool
	partial *partialFiles
	group   errgroup.Group
}

func scanLocal(ctx context.Context, at *Local, all bool) (side, error) {
	s := side{above: scope{lower: strings.ToLower(filepath.ToSlash(at.Path)) + "/", forModel: at.forModel}, partial: &partialFiles{}}
	root, err := at.root.OpenRoot(at.name)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	} else if err != nil {
		return s, at.explain(err)
	}
	at.dir = root
	s.read = func(ctx context.Context, p string, dir *node) error {
		return (&scanner{root: root, path: at.Path, private: at.private, all: true, partial: s.partial}).scan(ctx, p, dir, scope{})
	}
	if s.above, err = s.above.inherit(ctx, at.Path); err != nil {
		return s, err
	}
	info, err := root.Stat(".")
	if err != nil {
		return s, at.explain(err)
	}
	s.top = &node{mode: fs.ModeDir, modified: info.ModTime()}
	err = (&scanner{root: root, path: at.Path, private: at.private, all: all, partial: s.partial}).scan(ctx, ".", s.top, s.above)
	return s, cmp.Or(err, s.top.err)
}

// inherit adds the rules that dir gets from the repository that contains it. Without one, the
// user's global ignore file applies, and git need not be installed.
func (s scope) inherit(ctx context.Context, dir string) (scope, error) {
	var names []string
	for {
		if _, err := os.Lstat(filepath.Join(dir, ".git")); err == nil {
			if s = s.within(openRepository(ctx, dir)); s.repository != nil {
				break
			}
		}
		if filepath.Dir(dir) == dir {
			return s.within(&repository{excludes: userSettings(ctx, dir).excludes}), nil
		}
		names, dir = append(names, filepath.Base(dir)), filepath.Dir(dir)
	}
	for _, name := range slices.Backward(names) {
		file := filepath.Join(dir, ignoreName)
		if info, err := os.Lstat(file); err == nil && info.Mode().IsRegular() {
			text, err := os.ReadFile(file)
			if err != nil {
				return s, err
			}
			s = s.withText(string(text))
		}
		s.prefix, dir = s.prefix+name+"/", filepath.Join(dir, name)
	}
	return s, nil
}

// unknownRules returns the error of a repository that contains dir or is below it, if one has any.
func unknownRules(r *repository, dir *node) error {
	if r != nil && r.err != nil {
		return r.err
	}
	if dir != nil {
		for _, n := range dir.children {
			if err := unknownRules(n.repository, n); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *scanner) scan(ctx context.Context, p string, dir *node, above scope) error {
	s.group.SetLimit(2 * runtime.GOMAXPROCS(0))
	s.walk(ctx, p, dir, above)
	_ = s.group.Wait() // the errors are in the nodes
	return ctx.Err()
}

func (s *scanner) walk(ctx context.Context, p string, dir *node, above scope) {
	if dir.err = cmp.Or(ctx.Err(), s.readDir(p, dir)); dir.err != nil {
		return
	}
	if p != "." && dir.children[".git"] != nil {
		dir.repository = openRepository(ctx, filepath.Join(s.path, p))
	}
	in := above.with(dir)
	for name, n := range dir.children {
		if !n.isDir() || in.sensitive(name, n) {
			continue
		}
		below := in.enter(name)
		walk := func() error {
			s.walk(ctx, path.Join(p, name), n, below)
			return nil
		}
		if (s.all || !below.ignored) && !s.group.TryGo(walk) {
			_ = walk()
		}
	}
}

func (s *scanner) readDir(p string, dir *node) error {
	f, err := s.root.Open(p)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	infos, err := f.Readdir(-1)
	if err != nil {
		return err
	}
	dir.children = make(map[string]*node, len(infos))
	for _, info := range infos {
		if !info.IsDir() && strings.HasPrefix(info.Name(), partialPrefix) {
			s.partial.add(path.Join(p, info.Name()))
			continue
		}
		n := &node{mode: info.Mode(), size: info.Size(), modified: info.ModTime(), stamp: stampOf(info)}
		n.private = len(s.private) > 0 && slices.Contains(s.private, path.Join(p, info.Name()))
		if n.mode.Type() == fs.ModeSymlink {
			n.target, n.err = s.root.Readlink(path.Join(p, info.Name()))
			n.target = filepath.ToSlash(n.target)
		}
		dir.children[info.Name()] = n
	}
	if n := dir.children[".gitignore"]; n != nil && n.mode.IsRegular() {
		text, err := s.root.ReadFile(path.Join(p, ".gitignore"))
		dir.ignoreFile = string(text)
		return err
	}
	return nil
}

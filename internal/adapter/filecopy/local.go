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
	// all includes the contents of ignored directories.
	all   bool
	group errgroup.Group
}

func scanLocal(ctx context.Context, at *Local, all bool) (side, error) {
	s := side{above: scope{lower: strings.ToLower(filepath.ToSlash(at.Path)) + "/", forModel: at.forModel}}
	root, err := at.root.OpenRoot(at.name)
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	} else if err != nil {
		return s, at.explain(err)
	}
	at.dir = root
	s.read = func(ctx context.Context, p string, dir *node) error {
		return (&scanner{root: root, private: at.private, all: true}).scan(ctx, p, dir, scope{})
	}
	if s.repository, err = s.above.inherit(at.Path); err != nil {
		return s, err
	}
	s.top = &node{mode: fs.ModeDir}
	err = (&scanner{root: root, private: at.private, all: all}).scan(ctx, ".", s.top, s.above)
	return s, cmp.Or(err, s.top.err)
}

// inherit adds the rules that dir gets from the repository that contains it, if any, and returns that.
func (s *scope) inherit(dir string) (repository string, _ error) {
	var names []string
	for _, err := os.Lstat(filepath.Join(dir, ".git")); err != nil; _, err = os.Lstat(filepath.Join(dir, ".git")) {
		if filepath.Dir(dir) == dir {
			return "", nil
		}
		names, dir = append(names, filepath.Base(dir)), filepath.Dir(dir)
	}
	repository = dir
	exclude, _ := os.ReadFile(filepath.Join(dir, ".git", "info", "exclude")) // .git can be a file
	s.rules = s.rules.With("", string(exclude))
	for _, name := range slices.Backward(names) {
		file := filepath.Join(dir, ".gitignore")
		if info, err := os.Lstat(file); err == nil && info.Mode().IsRegular() {
			text, err := os.ReadFile(file)
			if err != nil {
				return "", err
			}
			s.rules = s.rules.With(s.prefix, string(text))
		}
		s.prefix, dir = s.prefix+name+"/", filepath.Join(dir, name)
	}
	return repository, nil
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
		n := &node{mode: info.Mode(), size: info.Size(), stamp: stampOf(info)}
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

package filecopy

import (
	"context"
	"crypto/sha256"
	"io/fs"

	"skerry.internal/internal/api/sensitivepath"
	"skerry.internal/internal/filetools/gitignore"
)

// node is an entry on one side of a Sync.
type node struct {
	mode   fs.FileMode // with its type
	size   int64
	target string
	// sum is known for a workspace's file, and for a local one that was compared.
	sum   [sha256.Size]byte
	stamp stamp
	// private is set by a side that hides the entry for its own reasons.
	private bool

	// children is nil for a directory that has not been read, because it is ignored.
	children   map[string]*node
	ignoreFile string
	// err is why the entry cannot be compared.
	err error
}

func (n *node) isDir() bool { return n != nil && n.mode.IsDir() }

func (n *node) child(name string) *node {
	if n == nil {
		return nil
	}
	return n.children[name]
}

func (n *node) isSpecial() bool {
	return n != nil && n.mode.Type()&^(fs.ModeDir|fs.ModeSymlink) != 0
}

func (n *node) kind() string {
	switch n.mode.Type() {
	case fs.ModeDir:
		return "dir"
	case fs.ModeSymlink:
		return "symlink"
	}
	return "file"
}

// side is the local directory or the workspace's.
type side struct {
	// top is nil if the directory does not exist.
	top *node
	// above applies to top, before its own .gitignore.
	above scope
	// repository is the local git repository that contains top, if any.
	repository string
	// read fills a directory that was left out, with everything below it.
	read func(ctx context.Context, p string, dir *node) error
}

// scope classifies the names in one directory of a side.
type scope struct {
	rules gitignore.Rules
	// prefix is the directory as the rules see it, and lower its whole path in lower case.
	// Each is empty or ends with a slash.
	prefix, lower string
	ignored       bool
	// forModel makes the settings of other programs sensitive.
	forModel bool
}

// with adds the rules of the scope's own directory, which may be nil.
func (s scope) with(dir *node) scope {
	if dir != nil && dir.ignoreFile != "" {
		s.rules = s.rules.With(s.prefix, dir.ignoreFile)
	}
	return s
}

func (s scope) enter(name string) scope {
	return scope{s.rules, s.prefix + name + "/", s.lower + plainName(name) + "/", s.ignores(name, true), s.forModel}
}

func (s scope) ignores(name string, isDir bool) bool {
	return s.ignored || len(s.rules) > 0 && s.rules.Ignores(s.prefix+name, isDir)
}

func (s scope) sensitive(name string, n *node) bool {
	name = plainName(name)
	return n != nil && n.private || sensitivepath.Entry(s.lower, name) || s.forModel && isSettings(name)
}

package filecopy

import (
	"context"
	"crypto/sha256"
	"io/fs"
	"path"
	"strings"
	"time"

	"skerry.internal/internal/api/sensitivepath"
	"skerry.internal/internal/filetools/gitignore"
)

// node is an entry on one side of a Sync.
type node struct {
	mode     fs.FileMode // with its type
	size     int64
	target   string
	modified time.Time
	// sum is known for a workspace's file, and for a local one that was compared.
	sum   [sha256.Size]byte
	stamp stamp
	// private is set by a side that hides the entry for its own reasons.
	private bool

	// children is nil for a directory that has not been read, because it is ignored.
	children   map[string]*node
	ignoreFile string
	// repository is set for a local working tree below the top.
	repository *repository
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

// at returns the entry at a clean path below n, or nil.
func (n *node) at(p string) *node {
	for name := range strings.SplitSeq(p, "/") {
		if name != "." {
			n = n.child(name)
		}
	}
	return n
}

// lacks reports whether a clean path below n is known not to exist.
func (n *node) lacks(p string) bool {
	for name := range strings.SplitSeq(p, "/") {
		if n.isDir() && n.children == nil {
			return false
		}
		if name != "." {
			n = n.child(name)
		}
	}
	return n == nil
}

// walkDirs visits n, whose path is p, and the directories below it.
func (n *node) walkDirs(p string, visit func(p string)) {
	if !n.isDir() {
		return
	}
	visit(p)
	for name, child := range n.children {
		child.walkDirs(path.Join(p, name), visit)
	}
}

// walkSynced visits n, whose path is p, and the regular files and directories below it, except those that are ignored or sensitive.
func (n *node) walkSynced(p string, above scope, visit func(p string, n *node)) {
	if !n.isDir() {
		return
	}
	visit(p, n)
	in := above.with(n)
	for name, child := range n.children {
		switch {
		case in.sensitive(name, child), in.ignores(name, child.isDir()):
		case child.mode.IsRegular():
			visit(path.Join(p, name), child)
		default:
			child.walkSynced(path.Join(p, name), in.enter(name), visit)
		}
	}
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
	// read fills a directory that was left out, with everything below it.
	read func(ctx context.Context, p string, dir *node) error
	// partial lists the temporary files of downloads, which the local tree leaves out.
	partial *partialFiles
}

// scope classifies the names in one directory of a side.
type scope struct {
	rules gitignore.Rules
	// prefix is the directory as the rules see it, and lower its whole path in lower case.
	// Each is empty or ends with a slash.
	prefix, lower string
	ignored       bool
	// repository is nil in a workspace. Its top has the first repositoryPrefix bytes of prefix.
	repository       *repository
	repositoryPrefix int
	// forModel makes the settings of other programs sensitive.
	forModel bool
}

// with adds the rules of the scope's own directory, which may be nil.
func (s scope) with(dir *node) scope {
	if dir == nil {
		return s
	}
	return s.within(dir.repository).withText(dir.ignoreFile)
}

// within makes the scope's directory the top of r, if there is one. The rules of an outer repository end there.
func (s scope) within(r *repository) scope {
	if r == nil {
		return s
	}
	if s.inWorkingTree() {
		s.rules = nil
	}
	s.repository, s.repositoryPrefix = r, len(s.prefix)
	return s.withText(r.excludes[0]).withText(r.excludes[1])
}

func (s scope) inWorkingTree() bool { return s.repository != nil && s.repository.top != "" }

func (s scope) withText(rules string) scope {
	if rules != "" {
		s.rules = s.rules.With(s.prefix, s.fold(rules))
	}
	return s
}

// fold applies core.ignoreCase, which covers only ASCII.
func (s scope) fold(text string) string {
	if s.repository == nil || !s.repository.ignoreCase {
		return text
	}
	lower := []byte(text)
	for i, c := range lower {
		if 'A' <= c && c <= 'Z' {
			lower[i] += 'a' - 'A'
		}
	}
	return string(lower)
}

func (s scope) enter(name string) scope {
	s.ignored = s.ignores(name, true)
	s.prefix, s.lower = s.prefix+name+"/", s.lower+plainName(name)+"/"
	return s
}

func (s scope) ignores(name string, isDir bool) bool {
	return s.ignored || len(s.rules) > 0 && s.rules.Ignores(s.fold(s.prefix+name), isDir)
}

func (s scope) tracks(ctx context.Context, name string, isDir bool) bool {
	return s.inWorkingTree() && s.repository.tracks(ctx, s.prefix[s.repositoryPrefix:]+name, isDir)
}

func (s scope) sensitive(name string, n *node) bool {
	name = plainName(name)
	return n != nil && n.private || name == nearbyBackups || sensitivepath.Entry(s.lower, name) || s.forModel && isSettings(name)
}

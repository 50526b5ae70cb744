package livetree

import (
	"path"
	"strings"

	"skerry.internal/cas"
)

const maxLinks = 40

// Resolve returns the entry at p and its path without symlinks, by the rules of
// [cas.Store.Resolve]. Without follow, a final symlink is returned itself.
// A missing entry is fs.ErrNotExist.
func (c *Cursor) Resolve(p string, follow bool) (cas.Entry, string, error) {
	c.ascendTo(0)
	for rest, links := strings.Split(p, "/"), 0; len(rest) > 0; {
		e, err := c.step(rest[0])
		rest = rest[1:]
		switch {
		case err != nil:
			return cas.Entry{}, "", err
		case e.Type == cas.TypeDir:
		case len(rest) == 0 && (e.Type == cas.TypeFile || !follow):
			return e, path.Join(c.path(), e.Name), nil
		case e.Type == cas.TypeFile:
			return cas.Entry{}, "", cas.ErrNotDir
		case links == maxLinks:
			return cas.Entry{}, "", cas.ErrLoop
		case path.IsAbs(e.Target):
			return cas.Entry{}, "", cas.ErrOutside
		default:
			links++
			rest = append(strings.Split(e.Target, "/"), rest...)
		}
	}
	e, err := c.stat(".")
	return e, c.path(), err
}

func (c *Cursor) path() string { return path.Clean(strings.Join(c.names, "/")) }

// step looks up one path component and enters it if it is a directory.
func (c *Cursor) step(name string) (cas.Entry, error) {
	switch name {
	case "", ".":
		return cas.Entry{Type: cas.TypeDir}, nil
	case "..":
		if len(c.names) == 0 {
			return cas.Entry{}, cas.ErrOutside
		}
		c.ascendTo(len(c.names) - 1)
		return cas.Entry{Type: cas.TypeDir}, nil
	}
	e, err := c.stat(name)
	if err == nil && e.Type == cas.TypeDir {
		err = c.descend(name)
	}
	return e, err
}

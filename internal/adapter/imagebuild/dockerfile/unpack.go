package dockerfile

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/moby/patternmatcher"

	"skerry.internal/internal/adapter/imagebuild"
)

// Limits of a context that arrives as an archive.
const (
	maxContextBytes   = 64 << 30
	maxContextEntries = 1_000_000
	maxContextPath    = 4096
)

// Unpack stores an untrusted tar archive, which may be compressed, in an empty directory, and
// parses the named Dockerfile in it. The caller closes the context and removes the directory.
func Unpack(archive io.Reader, dir, dockerfile string) (_ *File, _ *Context, err error) {
	c := &Context{modes: map[string]int64{".": 0o755}}
	if c.root, err = os.OpenRoot(dir); err != nil {
		return nil, nil, err
	}
	defer func() {
		if err != nil {
			_ = c.Close()
		}
	}()
	u := unpacker{context: c, links: map[string]string{}}
	if err := Decompress(archive, func(r io.Reader) error { return imagebuild.WalkArchive(r, u.add) }); err != nil {
		return nil, nil, fmt.Errorf("read the context as a tar archive: %w", err)
	}
	name := path.Join(".", path.Clean("/"+dockerfile))
	if _, found := c.modes[name]; !found && name == "Dockerfile" {
		name = "dockerfile"
	}
	text, err := u.read(name, shorten)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil, fmt.Errorf("Cannot locate specified Dockerfile: %.200s", dockerfile)
	} else if err != nil {
		return nil, nil, err
	}
	if err := u.ignore(name, ".dockerignore"); err != nil {
		return nil, nil, fmt.Errorf(".dockerignore: %w", err)
	}
	file, err := Parse(path.Base(name), text)
	return file, c, err
}

type unpacker struct {
	context *Context
	// links has the targets of symlinks by absolute path.
	links          map[string]string
	bytes, entries int64
}

// follow resolves symlinks with the context as their root directory.
func (u *unpacker) follow(name string) (string, error) {
	name, err := imagebuild.FollowLinks(name, func(name string) (string, error) { return u.links[name], nil })
	return path.Join(".", name), err
}

func (u *unpacker) read(name, remedy string) ([]byte, error) {
	name, err := u.follow(name)
	if err != nil {
		return nil, err
	}
	if _, err := u.context.root.Stat(name); err != nil {
		return nil, err
	}
	return readText(filepath.Join(u.context.root.Name(), name), remedy)
}

// ignore applies .dockerignore to the files that a client sends in spite of it.
func (u *unpacker) ignore(names ...string) error {
	text, err := u.read(".dockerignore", fewerPatterns)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	all, err := parseIgnored(text)
	if err != nil {
		return err
	}
	u.context.ignored, err = patternmatcher.New(slices.DeleteFunc(names, func(name string) bool {
		ignored, _ := all.MatchesOrParentMatches(name)
		return !ignored
	}))
	return err
}

func (u *unpacker) add(h *tar.Header, content io.Reader) error {
	u.entries++
	if h.Size > maxContextBytes-u.bytes || u.entries > maxContextEntries || max(len(h.Name), len(h.Linkname)) > maxContextPath {
		return errors.New("it is over the limit of 64 GiB, a million entries or 4,096 bytes in a path; exclude files with .dockerignore")
	}
	u.bytes += h.Size
	name := path.Join(".", h.Name)
	if !filepath.IsLocal(name) {
		return fmt.Errorf("%.200q is outside the context; remove that entry", h.Name)
	}
	parent, err := u.follow(path.Dir(name))
	if err != nil {
		return err
	}
	if err := u.makeDirectory(parent); err != nil {
		return err
	}
	name = path.Join(parent, path.Base(name))
	if err := u.create(name, h, content); err != nil {
		return err
	}
	u.context.modes[name] = h.Mode & 0o7777
	return nil
}

// makeDirectory adds those that the archive has not listed.
func (u *unpacker) makeDirectory(name string) error {
	if _, exists := u.context.modes[name]; exists {
		return nil
	}
	if err := u.makeDirectory(path.Dir(name)); err != nil {
		return err
	}
	u.entries++
	u.context.modes[name] = 0o755
	return u.context.root.Mkdir(name, 0o700)
}

// create replaces an earlier entry of that name.
func (u *unpacker) create(name string, h *tar.Header, content io.Reader) error {
	root := u.context.root
	if old, err := root.Lstat(name); err == nil {
		if old.IsDir() && h.Typeflag == tar.TypeDir {
			return nil
		}
		if err := root.Remove(name); err != nil {
			return err
		}
		delete(u.links, "/"+name)
	}
	switch h.Typeflag {
	case tar.TypeDir:
		return root.Mkdir(name, 0o700)
	case tar.TypeSymlink:
		u.links["/"+name] = h.Linkname
		return root.Symlink(h.Linkname, name)
	case tar.TypeLink:
		target, err := u.follow(h.Linkname)
		if err != nil {
			return err
		}
		return root.Link(target, name)
	}
	f, err := root.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, content)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return root.Chtimes(name, h.ModTime, h.ModTime)
}

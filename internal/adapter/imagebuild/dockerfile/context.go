package dockerfile

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"

	"skerry.internal/internal/adapter/imagebuild"
)

// Context is the local directory that COPY and ADD read. No symlink leads out of it.
type Context struct {
	root    *os.Root
	ignored *patternmatcher.PatternMatcher
	// modes is set for an unpacked archive, whose files on disk are private.
	modes map[string]int64
}

// OpenContext applies DOCKERFILE.dockerignore, or else the directory's .dockerignore.
// The caller closes the result.
func OpenContext(dir, dockerfile string) (*Context, error) {
	name := dockerfile + ".dockerignore"
	text, err := readText(name, fewerPatterns)
	if errors.Is(err, fs.ErrNotExist) {
		name = filepath.Join(dir, ".dockerignore")
		text, err = readText(name, fewerPatterns)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	c := &Context{}
	if c.ignored, err = parseIgnored(text); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	c.root, err = os.OpenRoot(dir)
	return c, err
}

const fewerPatterns = "use fewer patterns, with wildcards"

func parseIgnored(text []byte) (*patternmatcher.PatternMatcher, error) {
	patterns, err := ignorefile.ReadAll(bytes.NewReader(bytes.ReplaceAll(text, []byte("\r"), []byte("\n"))))
	if err != nil {
		return nil, err
	}
	return patternmatcher.New(patterns)
}

// Close releases the directory.
func (c *Context) Close() error { return c.root.Close() }

// sources finds the sources of one instruction. add unpacks those that are archives.
func (c *Context) sources(patterns []string, add bool) (all []imagebuild.Source, err error) {
	for _, pattern := range patterns {
		names := []string{path.Join(".", path.Clean("/"+pattern))}
		if imagebuild.IsPattern(pattern) {
			if names, err = fs.Glob(c.root.FS(), names[0]); err != nil {
				return nil, fmt.Errorf("%s: %w", pattern, err)
			}
		}
		for _, name := range names {
			source, err := c.source(name, add)
			if err == nil {
				all = append(all, source)
			} else if !imagebuild.IsPattern(pattern) || !errors.Is(err, errIgnored) {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
		}
	}
	return all, nil
}

var errIgnored = errors.New("it is excluded by .dockerignore")

// resolve follows the symlinks of a source, so that one cannot reveal an ignored file. As in
// BuildKit, the context is their root directory.
func (c *Context) resolve(name string) (string, error) {
	target, err := imagebuild.FollowLinks(name, func(name string) (string, error) {
		link, _ := c.root.Readlink("." + name) // Stat reports what is wrong with the result
		return filepath.ToSlash(link), nil
	})
	if err != nil {
		return "", err
	}
	target = path.Join(".", target)
	if _, err := c.root.Stat(target); err != nil {
		return c.resolveOnHost(name)
	}
	return target, nil
}

// resolveOnHost accepts a symlink that returns to the context through the host's directories.
func (c *Context) resolveOnHost(name string) (string, error) {
	top, err1 := filepath.EvalSymlinks(c.root.Name())
	target, err2 := filepath.EvalSymlinks(filepath.Join(c.root.Name(), name))
	if err := errors.Join(err1, err2); errors.Is(err, fs.ErrNotExist) {
		return "", errors.New("no such file or directory in the context")
	} else if err != nil {
		return "", err
	}
	if rel, err := filepath.Rel(top, target); err == nil && filepath.IsLocal(rel) {
		return filepath.ToSlash(rel), nil
	}
	return "", errors.New("a symlink leads outside the context; copy its target into the context")
}

func (c *Context) source(name string, add bool) (s imagebuild.Source, _ error) {
	target, err := c.resolve(name)
	if err != nil {
		return s, err
	}
	info, err := c.root.Stat(target)
	if err != nil {
		return s, err
	}
	entries, kept, err := c.list(target, info)
	if hidden, _ := c.ignored.MatchesOrParentMatches(name); err == nil && (!kept || hidden && name != target) {
		err = errIgnored
	}
	switch {
	case err != nil:
		return s, err
	case info.IsDir():
		s.Walk = func(visit imagebuild.Visitor) error { return c.walk(entries[1:], target+"/", visit) }
		return s, nil
	case !info.Mode().IsRegular():
		return s, errors.New("not a regular file or directory")
	}
	if add {
		if archive := c.archive(target); archive != nil {
			return imagebuild.Source{Walk: archive, Archive: true}, nil
		}
	}
	return imagebuild.Source{Name: path.Base(name), Walk: func(visit imagebuild.Visitor) error { return c.visit(entries[0], path.Base(name), visit) }}, nil
}

type entry struct {
	name string
	info fs.FileInfo
}

// list returns name and what is below it. An ignored directory is kept only for the sake of an exception in it.
func (c *Context) list(name string, info fs.FileInfo) (all []entry, kept bool, _ error) {
	ignored, err := c.ignored.MatchesOrParentMatches(name)
	ignored = ignored && name != "."
	if all = []entry{{name, info}}; err != nil || !info.IsDir() || ignored && !c.mayExcept(name) {
		return all, !ignored, err
	}
	children, err := fs.ReadDir(c.root.FS(), name)
	if err != nil {
		return nil, false, err
	}
	for _, child := range children {
		info, err := child.Info()
		if err != nil {
			return nil, false, err
		}
		below, kept, err := c.list(path.Join(name, child.Name()), info)
		if err != nil {
			return nil, false, err
		} else if kept {
			all = append(all, below...)
		}
	}
	return all, !ignored || len(all) > 1, nil
}

// mayExcept reports whether a pattern with ! can match below a directory.
func (c *Context) mayExcept(dir string) bool {
	return slices.ContainsFunc(c.ignored.Patterns(), func(p *patternmatcher.Pattern) bool {
		text := filepath.ToSlash(p.String())
		return p.Exclusion() && (imagebuild.IsPattern(text) || strings.HasPrefix(text, dir+"/"))
	})
}

func (c *Context) walk(entries []entry, prefix string, visit imagebuild.Visitor) error {
	for _, e := range entries {
		if err := c.visit(e, strings.TrimPrefix(e.name, prefix), visit); err != nil {
			return fmt.Errorf("%s: %w", e.name, err)
		}
	}
	return nil
}

// visit passes an entry as root's. It skips sockets, pipes and devices.
func (c *Context) visit(e entry, name string, visit imagebuild.Visitor) (err error) {
	h := &tar.Header{Typeflag: tar.TypeDir, Name: name, Mode: imagebuild.TarMode(e.info.Mode()), ModTime: e.info.ModTime()}
	if runtime.GOOS == "windows" { // it has no such modes
		h.Mode = 0o755
	}
	if mode, ok := c.modes[e.name]; ok {
		h.Mode = mode
	}
	switch e.info.Mode().Type() {
	case fs.ModeDir:
	case fs.ModeSymlink:
		if h.Linkname, err = c.root.Readlink(e.name); err != nil {
			return err
		}
		h.Typeflag = tar.TypeSymlink
	case 0:
		f, err := c.root.Open(e.name)
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }()
		h.Typeflag, h.Size = tar.TypeReg, e.info.Size()
		return visit(h, f)
	default:
		return nil
	}
	return visit(h, strings.NewReader(""))
}

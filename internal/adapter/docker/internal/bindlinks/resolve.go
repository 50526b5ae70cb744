package bindlinks

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// maxLinks is the kernel's limit.
const maxLinks = 40

// PlantedError refuses a link that a container may have made.
type PlantedError struct {
	Source, Link, Target string
	// Dir is the directory to which the container could write.
	Dir string
}

func (e *PlantedError) Error() string {
	return fmt.Sprintf("bind mount %s: a container may have made or moved the link %s to %.200q, because it could write to %s at that time. "+
		"Remove the link, or bind its target by the real path. If the link is yours, stop the containers that bind %[4]s, and run touch -h %[2]s",
		e.Source, e.Link, e.Target, e.Dir)
}

// Resolved is a source whose links are the user's own.
type Resolved struct {
	// Path has no links. It is the source itself if that cannot be reached.
	Path string
	// links identifies each link that was followed.
	links []string
}

// Resolve follows the links in an absolute path, or returns a *PlantedError. It leaves a
// source that is missing or closed to its caller, which reports that when it opens the source.
func Resolve(source string) (Resolved, error) {
	r := Resolved{Path: "/"}
	for rest := filepath.ToSlash(source); rest != ""; {
		var name string
		name, rest, _ = strings.Cut(rest, "/")
		next := filepath.Join(r.Path, name)
		link, err := statusOf(next)
		if unreachable(err) || len(r.links) > maxLinks {
			return Resolved{Path: source, links: r.links}, nil
		}
		if err != nil {
			return r, fmt.Errorf("check the bind mount %s: %w", source, err)
		}
		if !link.isLink {
			r.Path = next
			continue
		}
		target, err := follow(source, next, link)
		if err != nil {
			return r, err
		}
		r.links = append(r.links, link.identify(next))
		rest = target + "/" + rest
		if filepath.IsAbs(target) {
			r.Path = "/"
		}
	}
	return r, nil
}

func unreachable(err error) bool {
	return errors.Is(err, os.ErrNotExist) || errors.Is(err, os.ErrPermission) || errors.Is(err, syscall.ENOTDIR) || errors.Is(err, errors.ErrUnsupported)
}

// follow returns the target of a link whose directory has no links.
func follow(source, name string, link status) (string, error) {
	target, err := os.Readlink(name)
	if err != nil {
		return "", fmt.Errorf("check the bind mount %s: %w", source, err)
	}
	if now, err := statusOf(name); err != nil || now != link {
		return "", fmt.Errorf("bind mount %s: the link %s was changed during the start; try again", source, name)
	}
	dir, err := writerOf(name, link)
	if err != nil {
		return "", fmt.Errorf("check the links of the bind mount %s: %w", source, err)
	}
	if dir != "" {
		return "", &PlantedError{Source: source, Link: name, Target: target, Dir: dir}
	}
	return target, nil
}

// writerOf returns the directory through which a container may have placed a link, or "".
func writerOf(name string, link status) (string, error) {
	changes := []int64{link.changed}
	for dir := filepath.Dir(name); ; dir = filepath.Dir(dir) {
		parent, err := statusOf(dir)
		if err != nil {
			return "", err
		}
		h, err := readHistory(parent)
		if err != nil {
			return "", err
		}
		if !h.followed[link.identify(name)] && h.includes(dir, changes) {
			return dir, nil
		}
		if dir == filepath.Dir(dir) {
			return "", nil
		}
		if parent.changed > link.changed {
			changes = append(changes, parent.changed)
		}
	}
}

// status describes a file. Its times are in nanoseconds, and born is 0 if the file system does not report it.
type status struct {
	inode         uint64
	changed, born int64
	isLink, isDir bool
}

func (s status) identify(name string) string {
	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Append(nil, s.inode, s.changed, " ", name)))
}

//go:build unix

package trustdir

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

const (
	search = 1
	write  = 2
	// maxLinks is Linux's limit.
	maxLinks = 40
)

// Check returns an *Error if another user can change path. It stops without an error at a part that is
// missing or unreadable, which the caller's own access then reports. The users in also may own the path too,
// unless it is a file that anybody could have created.
func Check(path string, also ...int) error {
	home, _ := os.UserHomeDir() // without one, nothing is exempt
	c := checker{users: append(ownUsers(), also...), guests: also, home: home}
	found := c.problems(path)
	if len(found) == 0 {
		return nil
	}
	listed := c.listed()
	for _, problem := range slices.Backward(found) {
		if !slices.ContainsFunc(listed, func(dir string) bool { return contains(problem.Path, dir) }) {
			return problem
		}
	}
	return nil
}

// Owner returns the UID of a file, or -1.
func Owner(path string) int {
	info, err := os.Stat(path)
	if err != nil {
		return -1
	}
	return entry{path, info}.uid()
}

func ownUsers() []int {
	users := []int{os.Geteuid(), 0}
	if caller, err := strconv.Atoi(os.Getenv("SUDO_UID")); err == nil && os.Geteuid() == 0 {
		users = append(users, caller)
	}
	return users
}

// entry is a file whose path has no link, except perhaps as its last part.
type entry struct {
	path string
	info fs.FileInfo
}

func (e entry) uid() int { return int(e.info.Sys().(*syscall.Stat_t).Uid) }
func (e entry) gid() int { return int(e.info.Sys().(*syscall.Stat_t).Gid) }

func (e entry) is(kind fs.FileMode) bool { return e.info.Mode()&kind != 0 }

// walk returns the entries that the kernel passes to resolve path, and the resolved path if it exists.
func walk(path string) (passed []entry, resolved string) {
	if !filepath.IsAbs(path) {
		dir, _ := syscall.Getwd() // without one, the caller's access fails too
		path = dir + "/" + path
	}
	at := "/"
	for rest, links := strings.Split(path, "/"), 0; len(rest) > 0; {
		next := filepath.Join(at, rest[0])
		rest = rest[1:]
		info, err := os.Lstat(next)
		if err != nil || links > maxLinks {
			return passed, ""
		}
		passed = append(passed, entry{next, info})
		if info.Mode()&fs.ModeSymlink == 0 {
			at = next
			continue
		}
		target, err := os.Readlink(next)
		if err != nil {
			return passed, ""
		}
		if filepath.IsAbs(target) {
			at = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
		links++
	}
	return passed, at
}

// checker applies the rule for one caller.
type checker struct {
	// users are trusted. They include the guests, whom the caller has named.
	users, guests []int
	home          string
}

// problems applies the whole rule except ListFile.
func (c checker) problems(path string) (found []*Error) {
	passed, resolved := walk(path)
	for _, e := range passed {
		last := e.path == resolved
		problem := c.ownerProblem(e, passed, last)
		own := problem == "" && e.uid() == os.Geteuid()
		if problem == "" {
			problem = c.writerProblem(e, passed, last)
		}
		if problem != "" && (last || !contains(e.path, c.home)) {
			found = append(found, &Error{Path: e.path, Problem: problem, Own: own})
		}
	}
	return found
}

func (c checker) ownerProblem(e entry, passed []entry, last bool) string {
	trusted := slices.Contains(c.users, e.uid())
	if trusted && !e.info.IsDir() && slices.Contains(c.guests, e.uid()) && !slices.Contains(ownUsers(), e.uid()) {
		trusted = !slices.ContainsFunc(passed, func(dir entry) bool { return dir.path == filepath.Dir(e.path) && dir.is(fs.ModeSticky) })
	}
	if trusted || !last && isUnmapped(e.uid()) {
		return ""
	}
	return "belongs to " + userName(e.uid())
}

func (c checker) writerProblem(e entry, passed []entry, last bool) string {
	if e.is(fs.ModeSymlink) {
		return ""
	}
	isTarget := last && e.info.IsDir()
	if !isTarget && e.info.IsDir() && e.is(fs.ModeSticky) {
		return ""
	}
	writers := c.others(e, write)
	closes := func(above entry) bool {
		return strings.HasPrefix(e.path, above.path+"/") && slices.Contains(c.users, above.uid()) && c.others(above, search) == ""
	}
	if writers == "" || !isTarget && slices.ContainsFunc(passed, closes) {
		return ""
	}
	return "is writable by " + writers
}

// others names somebody who has a permission and is not trusted, or returns "".
func (c checker) others(e entry, permission fs.FileMode) string {
	if e.info.Mode()&permission != 0 {
		return "all users"
	}
	if e.info.Mode()&(permission<<3) == 0 { // with an ACL, these bits are its mask
		return ""
	}
	users, groups := grantees(e, permission)
	for _, uid := range users {
		if !slices.Contains(c.users, uid) {
			return userName(uid)
		}
	}
	for _, gid := range groups {
		if name, private := privateGroup(gid, c.users); !private {
			return "the members of group " + name
		}
	}
	return ""
}

// listed returns the paths in ListFile, unless another user can change that.
func (c checker) listed() (paths []string) {
	file := filepath.Join(c.home, ListFile)
	if c.home == "" || len(checker{users: ownUsers(), home: c.home}.problems(file)) > 0 {
		return nil
	}
	text, _ := os.ReadFile(file) // most users have none
	for line := range strings.Lines(string(text)) {
		paths = append(paths, strings.TrimSpace(line))
	}
	return paths
}

// contains reports whether the way to an absolute path passes part.
func contains(part, path string) bool {
	if !filepath.IsAbs(path) {
		return false
	}
	passed, _ := walk(path)
	return slices.ContainsFunc(passed, func(e entry) bool { return e.path == part })
}

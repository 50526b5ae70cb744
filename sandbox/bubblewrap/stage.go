package bubblewrap

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
)

// reachable reports whether the user can walk to path. In doubt it says no: the
// only cost is a detour.
func reachable(path string, uid, gid uint32) bool {
	real, err := filepath.EvalSymlinks(path)
	if err != nil {
		return false
	}
	for dir := filepath.Dir(real); ; dir = filepath.Dir(dir) {
		info, err := os.Lstat(dir)
		if err != nil || !mayTraverse(info, uid, gid) {
			return false
		}
		if dir == "/" {
			return true
		}
	}
}

// openDirs remembers directories that a user can enter from the root, without links.
type openDirs map[string]bool

// reachable is like the function, but examines shared parents once.
func (o openDirs) reachable(path string, uid, gid uint32) bool {
	info, err := os.Lstat(path)
	return err == nil && info.Mode()&os.ModeSymlink == 0 && path == filepath.Clean(path) && o.enter(filepath.Dir(path), uid, gid) || reachable(path, uid, gid)
}

func (o openDirs) enter(dir string, uid, gid uint32) bool {
	if !o[dir] && filepath.IsAbs(dir) {
		info, err := os.Lstat(dir)
		o[dir] = err == nil && info.IsDir() && mayTraverse(info, uid, gid) && (dir == "/" || o.enter(filepath.Dir(dir), uid, gid))
	}
	return o[dir]
}

func mayTraverse(info os.FileInfo, uid, gid uint32) bool {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return false
	}
	switch {
	case st.Uid == uid:
		return info.Mode()&0o100 != 0
	case st.Gid == gid:
		return info.Mode()&0o010 != 0
	}
	return info.Mode()&0o001 != 0
}

// stageDir gives a directory that may be covered: it exists, every user can
// reach it, and no source that is named by path lies below it.
func (t *translation) stageDir() (string, error) {
	for _, dir := range t.config.StageDirs {
		info, err := os.Lstat(dir)
		if err != nil || !info.IsDir() || !reachable(dir, 1, 1) {
			continue
		}
		if !slices.ContainsFunc(t.named, func(source string) bool { return under(source, []string{dir}) }) {
			return dir, nil
		}
	}
	return "", unsupported("paths that the agent's user can't reach on a host without any of %v to stage them", t.config.StageDirs)
}

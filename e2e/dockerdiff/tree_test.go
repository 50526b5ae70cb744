package dockerdiff

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// lastChosenYear separates the times that a script sets from those of the clock.
const lastChosenYear = 2010

// describeTree has a line for each file. It shows an owner or a group only if that is not uid.
func describeTree(t *testing.T, dir string, uid int) string {
	var text strings.Builder
	check(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			fmt.Fprintf(&text, "%q %s%s\n", "."+path[len(dir):], describeMetadata(path, info, uid), describeContent(t, path, info))
		}
		return err
	}))
	return text.String()
}

func describeMetadata(path string, info fs.FileInfo, uid int) string {
	text := info.Mode().String()
	stat := info.Sys().(*syscall.Stat_t)
	if int(stat.Uid) != uid {
		text += fmt.Sprint(" owner=", stat.Uid)
	}
	if int(stat.Gid) != uid {
		text += fmt.Sprint(" group=", stat.Gid)
	}
	if !info.IsDir() && stat.Nlink > 1 {
		text += fmt.Sprint(" links=", stat.Nlink)
	}
	if info.Mode().IsRegular() && info.ModTime().Year() <= lastChosenYear {
		text += fmt.Sprint(" time=", info.ModTime().Unix())
	}
	for _, name := range []string{"system.posix_acl_access", "system.posix_acl_default"} {
		var acl [256]byte
		if n, err := syscall.Getxattr(path, name, acl[:]); err == nil {
			text += fmt.Sprintf(" %s=%x", name, acl[:n])
		}
	}
	return text
}

func describeContent(t *testing.T, path string, info fs.FileInfo) string {
	switch info.Mode().Type() {
	case fs.ModeSymlink:
		target, err := os.Readlink(path)
		check(t, err)
		return fmt.Sprintf(" -> %q", target)
	case 0:
		content, err := os.ReadFile(path)
		check(t, err)
		return fmt.Sprintf(" %.40q %d bytes %.6x", content, len(content), sha256.Sum256(content))
	}
	return ""
}

func TestEveryChangeShowsInTheTree(t *testing.T) {
	dir := t.TempDir()
	seen := map[string]bool{}
	for _, change := range []string{"true", "seq 99 >f", "sed -i s/99/00/ f", "chmod +x f", "touch -d @1000 f", "cp -p f g", "ln -f f g", "ln -s f l", "ln -sf g l", "mkdir d", "chmod g+s d"} {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", change)
		cmd.Dir = dir
		check(t, cmd.Run())
		tree := describeTree(t, dir, os.Getuid())
		if seen[tree] {
			t.Errorf("%s changes nothing in:\n%s", change, tree)
		}
		seen[tree] = true
	}
}

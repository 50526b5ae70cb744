package sandboxinit

import (
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/passwd"
)

// firstUserID is where useradd starts too.
const firstUserID = 1000

// addUser creates a user, its group and its home, unless the image has that user.
// The password is locked in /etc/passwd itself, so /etc/shadow needs no entry.
func addUser(name string) {
	if name == "" {
		return
	}
	users, groups := passwd.ReadText("/etc/passwd"), passwd.ReadText("/etc/group")
	if _, _, found := passwd.FindEntry(users, name); found || max(len(users), len(groups)) == passwd.MaxText {
		return
	}
	uid := freeID(users, firstUserID)
	_, gid, found := passwd.FindEntry(groups, name)
	if !found {
		gid = freeID(groups, uid)
		replaceFile("/etc/group", withLines(groups, fmt.Sprintf("%s:x:%d:", name, gid)))
	}
	home, shell := "/home/"+name, "/bin/bash"
	if unix.Access(shell, unix.X_OK) != nil {
		shell = "/bin/sh"
	}
	_ = inDirOf(home, 0o755, func(dir int, base string) error {
		_ = unix.Mkdirat(dir, base, 0o755)                                            // it may exist
		return unix.Fchownat(dir, base, int(uid), int(gid), unix.AT_SYMLINK_NOFOLLOW) // it fails where there is one id
	})
	replaceFile("/etc/passwd", withLines(users, fmt.Sprintf("%s:*:%d:%d::%s:%s", name, uid, gid, home, shell)))
}

// freeID returns the first id from id on that has no entry.
func freeID(table string, id uint32) uint32 {
	for used := passwd.Names(table); used[id] != ""; {
		id++
	}
	return id
}

func withLines(text string, lines ...string) string {
	return strings.TrimPrefix(strings.TrimSuffix(text, "\n")+"\n", "\n") + strings.Join(lines, "\n") + "\n"
}

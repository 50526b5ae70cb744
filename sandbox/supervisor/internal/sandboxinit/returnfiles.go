package sandboxinit

import (
	"os"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/sudo"
)

// searchedEntries limits the search in each mount, so that a stop does not depend on the directory's size.
const searchedEntries = 1000

// returnFiles gives the owner the files that the sandbox meant to give it. Scripts end with
// "chown -R UID", but root's number for that user is 0, and UID is another id on the host.
func returnFiles(owner *sudo.Owner, deadline time.Time) {
	if owner == nil {
		return
	}
	for top, writable := range owner.Writable {
		if !writable {
			continue
		}
		s := &ownerSearch{owner: owner, top: followLinks(top), deadline: deadline, left: searchedEntries}
		for s.visit(s.top); len(s.queue) > 0 && s.left > 0; s.queue = s.queue[1:] {
			s.list(s.queue[0], false)
		}
	}
}

// ownerSearch goes through a mount breadth first, and through all of each directory that it returns.
type ownerSearch struct {
	owner    *sudo.Owner
	top      string
	deadline time.Time
	left     int
	queue    []string
}

func (s *ownerSearch) visit(name string) {
	var st unix.Stat_t
	if unix.Lstat(name, &st) != nil {
		return
	}
	isDir := st.Mode&unix.S_IFMT == unix.S_IFDIR
	onlyGroup := st.Uid == 0 && st.Gid != 0 && st.Gid == s.owner.GID
	switch {
	case isDir && !layer.SameMount(s.top, name):
	case st.Uid != s.owner.UID && !onlyGroup:
		s.left--
		if isDir {
			s.queue = append(s.queue, name)
		}
	case !isDir || s.list(name, true): // a directory comes last, so that the next stop finds what is left
		gid := int(st.Gid)
		if st.Gid == s.owner.GID {
			gid = 0
		}
		_ = unix.Lchown(name, 0, gid) // it then keeps the id that the sandbox gave it
	}
}

// list reports whether it has visited every entry.
func (s *ownerSearch) list(name string, all bool) bool {
	dir, err := os.OpenFile(name, os.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW, 0)
	if err != nil {
		return false
	}
	defer dir.Close()
	for (all || s.left > 0) && time.Now().Before(s.deadline) {
		entries, err := dir.Readdirnames(100)
		if err != nil {
			return true
		}
		for _, entry := range entries {
			s.visit(name + "/" + entry)
		}
	}
	return false
}

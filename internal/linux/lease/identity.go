package lease

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"unsafe"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/passwd"
	"skerry.internal/internal/linux/sudo"
)

// ownIdentity returns Request.User and Request.Groups.
func ownIdentity() (user string, groups []uint32) {
	user = strconv.Itoa(os.Getuid())
	// By its number, a user with the uid of the bind mounts' owner would become that owner.
	if entry, _, _ := passwd.FindEntry(passwd.ReadText("/etc/passwd"), user); entry != nil && !sudo.ReadConfig().Owner.IsCaller() {
		user = entry[0]
	}
	all, _ := os.Getgroups() // it cannot fail
	for _, gid := range all {
		if gid != os.Getgid() && !isForeign(uint32(gid)) {
			groups = append(groups, uint32(gid))
		}
	}
	return user + ":" + strconv.Itoa(os.Getgid()), groups
}

// checkPeer returns an error unless the caller has this process's user and group, and the groups that it claimed.
func checkPeer(caller conn, claimed []string) error {
	peer, err := unix.GetsockoptUcred(int(caller), unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return err
	}
	if int(peer.Uid) != os.Getuid() || int(peer.Gid) != os.Getgid() {
		return errors.New("the command cannot get your user and group; run skerry-lease as the instance's user or as root")
	}
	groups := make([]uint32, 1<<16)
	size := uint32(4 * len(groups))
	_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(caller), unix.SOL_SOCKET, unix.SO_PEERGROUPS, uintptr(unsafe.Pointer(&groups[0])), uintptr(unsafe.Pointer(&size)), 0)
	for _, name := range claimed {
		gid, err := strconv.ParseUint(name, 10, 32)
		if err != nil || errno != 0 || !slices.Contains(groups[:size/4], uint32(gid)) {
			return fmt.Errorf("you are not in the group %s", name)
		}
	}
	return nil
}

package sandboxinit

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"skerry.internal/sandbox/supervisor/internal/proc"
)

// listener is a row of /proc/net/tcp.
type listener struct{ uid, inode string }

// unmappedUID is how the kernel shows a user that the sandbox does not have.
const unmappedUID = "65534"

// ownsPort reports whether the sandbox, and nothing else, listens on a port of the host's network.
// A published port or a preview URL must not lead to the server of the host or of another instance.
func ownsPort(port uint16) bool {
	var others []listener
	for _, name := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		table, _ := os.ReadFile(name) // the host may lack IPv6
		others = append(others, listenersOn(string(table), port)...)
	}
	if len(others) == 0 {
		return false
	}
	pids, _ := proc.Numbers("/proc")
	for _, pid := range pids {
		others = slices.DeleteFunc(others, func(l listener) bool { return l.heldBy(pid) })
	}
	return len(others) == 0
}

func listenersOn(table string, port uint16) (found []listener) {
	const local, state, uid, inode, listening = 1, 3, 7, 9, "0A"
	suffix := fmt.Sprintf(":%04X", port)
	for line := range strings.Lines(table) {
		if f := strings.Fields(line); len(f) > inode && f[state] == listening && strings.HasSuffix(f[local], suffix) {
			found = append(found, listener{f[uid], f[inode]})
		}
	}
	return found
}

// heldBy compares only the users where init may not see the descriptors, as with another user's process.
func (l listener) heldBy(pid int) bool {
	dir := fmt.Sprint("/proc/", pid)
	fds, err := proc.Numbers(dir + "/fd")
	for i := 0; i < len(fds) && !os.IsPermission(err); i++ {
		var target string
		if target, err = os.Readlink(fmt.Sprint(dir, "/fd/", fds[i])); target == "socket:["+l.inode+"]" {
			return true
		}
	}
	if !os.IsPermission(err) || l.uid == unmappedUID || l.uid == fmt.Sprint(os.Getuid()) { // that user can also own servers of the host
		return false
	}
	status, _ := os.ReadFile(dir + "/status")
	// A process that is exiting has no memory, and hides its descriptors too.
	return strings.Contains(string(status), "\nUid:\t"+l.uid+"\t") && strings.Contains(string(status), "\nVmSize:")
}

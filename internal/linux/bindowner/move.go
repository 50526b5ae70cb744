package bindowner

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/sudo"
	"skerry.internal/internal/linux/userns"
)

// Secure bits.
const (
	noSetuidFixup    = 1 << 2
	keepCapabilities = 1 << 4
)

// move puts a thread into a nested user namespace, where it has the owner's ids under the numbers that it
// has taken, and the given capabilities. After an error the thread is unchanged, or has been killed.
func (s *server) move(t *thread, v view, wanted capabilities) error {
	c, err := readCredentials(t.tid, v)
	if err != nil {
		return err
	}
	moved := taken{uid: t.taken.uid && v.uids.isInterim(c.uids), gid: t.taken.gid && v.gids.isInterim(c.gids)}
	if moved == (taken{}) {
		return nil
	}
	parent, err := os.Open(namespaceFile(t.tid))
	if err != nil {
		return err
	}
	defer parent.Close()
	settings := t.readSettings()
	if err := t.unshareAs(v.uids.actual, c, settings); err != nil {
		return err
	}
	t.taken = taken{uid: t.taken.uid && !moved.uid, gid: t.taken.gid && !moved.gid}
	if moved.uid && s.owner.InImage() {
		t.taken.uid = wanted.permitted&(1<<unix.CAP_SETPCAP) != 0 // it may yet clear them, as setpriv does
		wanted = withOwnersCapabilities(wanted)
		settings.secureBits |= noSetuidFixup
		sudo.ReadConfig().Link() // the image's sudo no longer appears to be root's
	}
	err = s.writeMaps(parent, t.tid, v.uids.childMap(moved.uid), v.gids.childMap(moved.gid))
	if err == nil {
		err = t.takeIDs(v, moved, c)
	}
	if err == nil {
		err = t.restore(wanted, settings)
	}
	if err != nil { // it has all capabilities of the new namespace
		_ = unix.Kill(t.tid, unix.SIGKILL)
	}
	return err
}

// unshareAs makes the namespace with the effective uid of the sandbox's root. Any
// process with the creator's uid could enter it, and would have root's rights there.
func (t *thread) unshareAs(root uint32, c credentials, s settings) error {
	n := t.numbers()
	if c.uids[1] == root {
		return t.do(n.unshare, unix.CLONE_NEWUSER)
	}
	_, _ = t.prctl(unix.PR_SET_KEEPCAPS, 1) // for the way back
	raised := c.capabilities
	raised.effective = raised.permitted
	err := t.setCapabilities(raised)
	if err == nil {
		err = t.do(n.setresuid, noID, uint64(root), noID)
	}
	if err == nil {
		err = t.do(n.unshare, unix.CLONE_NEWUSER)
	}
	if err == nil {
		return nil
	}
	if t.do(n.setresuid, noID, uint64(c.uids[1]), noID) != nil || t.setCapabilities(c.capabilities) != nil {
		_ = unix.Kill(t.tid, unix.SIGKILL)
	}
	_, _ = t.prctl(unix.PR_SET_KEEPCAPS, s.secureBits&keepCapabilities/keepCapabilities)
	return err
}

func (v idView) isInterim(have ids) bool {
	return have[0] == v.interim() && have[1] == v.interim()
}

// withOwnersCapabilities adds what a command has that was started as the owner. Those for sudo become
// effective only with an exec, because a service may check that it cannot become root again.
func withOwnersCapabilities(c capabilities) capabilities {
	added := sudo.HomeCapabilities | sudo.SudoCapabilities&c.bounding
	c.inheritable |= added
	c.permitted |= added
	c.ambient |= added
	c.effective |= sudo.HomeCapabilities
	return c
}

func (v idView) childMap(exchange bool) string {
	other := v.actual
	if exchange {
		other = v.named
	}
	return userns.MapText(userns.Exchanged(v.ranges, int(v.actual), int(other)))
}

// takeIDs needs the capabilities of the new namespace, and keeps them.
func (t *thread) takeIDs(v view, moved taken, c credentials) error {
	n, gid, groups := t.numbers(), uint64(v.gids.named), c.groups
	if moved.uid {
		c.uids = ids{v.uids.named, v.uids.named, v.uids.named}
	}
	err := t.do(n.prctl, unix.PR_SET_SECUREBITS, noSetuidFixup)
	// A group without a number cannot be set again, so a list with one stays.
	if err == nil && moved.gid && v.gids.actual != v.gids.named && slices.Contains(groups, v.gids.named) && !slices.Contains(groups, overflowID) {
		err = t.setGroups(slices.DeleteFunc(groups, func(g uint32) bool { return g == v.gids.actual }))
	}
	if err == nil && moved.gid {
		err = t.do(n.setresgid, gid, gid, gid)
	}
	if err == nil {
		err = t.do(n.setresuid, uint64(c.uids[0]), uint64(c.uids[1]), uint64(c.uids[2]))
	}
	return err
}

// settings are those that a change of ids or of the user namespace resets.
type settings struct{ secureBits, dumpable, deathSignal uint64 }

func (t *thread) readSettings() (s settings) {
	s.secureBits, _ = t.prctl(unix.PR_GET_SECUREBITS)
	s.dumpable, _ = t.prctl(unix.PR_GET_DUMPABLE)
	address := t.store(0)
	_, _ = t.prctl(unix.PR_GET_PDEATHSIG, address)
	if signal, err := t.load(address, 1); err == nil {
		s.deathSignal = uint64(signal[0])
	}
	return s
}

// restore gives up the capabilities of the new namespace.
func (t *thread) restore(c capabilities, s settings) error {
	prctl := t.numbers().prctl
	working := c.permitted | 1<<unix.CAP_SETPCAP
	if err := t.setCapabilities(capabilities{inheritable: c.inheritable, permitted: working, effective: working}); err != nil {
		return err
	}
	for capability := range uint64(64) {
		var err error
		if c.ambient&(1<<capability) != 0 {
			err = t.do(prctl, unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_RAISE, capability)
		}
		if err == nil && c.bounding&(1<<capability) == 0 {
			err = t.do(prctl, unix.PR_CAPBSET_DROP, capability)
		}
		if errors.Is(err, unix.EINVAL) { // past the kernel's last capability
			break
		}
		if err != nil {
			return err
		}
	}
	_, _ = t.prctl(unix.PR_SET_DUMPABLE, s.dumpable) // a value that it refuses is the one that the thread has
	return errors.Join(t.do(prctl, unix.PR_SET_PDEATHSIG, s.deathSignal), t.do(prctl, unix.PR_SET_SECUREBITS, s.secureBits), t.setCapabilities(c))
}

// writeMaps writes them from the parent namespace, as the kernel requires.
func (s *server) writeMaps(parent *os.File, tid int, uids, gids string) error {
	name, err := os.Readlink("/proc/self/fd/" + strconv.Itoa(int(parent.Fd())))
	for file, text := range map[string]string{"uid_map": uids, "gid_map": gids} {
		path := fmt.Sprintf("/proc/%d/%s", tid, file)
		switch {
		case err != nil:
		case name == s.views.ownName:
			err = os.WriteFile(path, []byte(text), 0)
		default:
			err = writeFrom(parent, path, text)
		}
	}
	return err
}

// writeFrom writes a file in a child, because a process with threads cannot enter a user namespace.
func writeFrom(namespace *os.File, path, text string) error {
	pid, errno := forkWriter(namespace.Fd(), []byte(path+"\x00"), []byte(text))
	if errno != 0 {
		return errno
	}
	for {
		var status unix.WaitStatus
		_, err := unix.Wait4(int(pid), &status, 0, nil)
		if err == nil && status != 0 {
			return fmt.Errorf("cannot write %s", path)
		}
		if !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

// forkWriter blocks all signals, because no handler of the Go runtime may run in the child.
//
//go:noinline
//go:norace
//go:nosplit
//go:nocheckptr
func forkWriter(namespace uintptr, path, text []byte) (pid uintptr, errno syscall.Errno) {
	all, old, cwd := ^uint64(0), uint64(0), unix.AT_FDCWD
	_, _, _ = syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&all)), uintptr(unsafe.Pointer(&old)), 8, 0, 0)
	pid, _, errno = syscall.RawSyscall6(unix.SYS_CLONE, uintptr(unix.SIGCHLD), 0, 0, 0, 0, 0)
	if pid != 0 || errno != 0 {
		_, _, _ = syscall.RawSyscall6(unix.SYS_RT_SIGPROCMASK, unix.SIG_SETMASK, uintptr(unsafe.Pointer(&old)), 0, 8, 0, 0)
		return pid, errno
	}
	var fd uintptr
	_, _, errno = syscall.RawSyscall(unix.SYS_SETNS, namespace, unix.CLONE_NEWUSER, 0)
	if errno == 0 {
		fd, _, errno = syscall.RawSyscall(unix.SYS_OPENAT, uintptr(cwd), uintptr(unsafe.Pointer(&path[0])), unix.O_WRONLY)
	}
	if errno == 0 {
		_, _, errno = syscall.RawSyscall(unix.SYS_WRITE, fd, uintptr(unsafe.Pointer(&text[0])), uintptr(len(text)))
	}
	for {
		_, _, _ = syscall.RawSyscall(unix.SYS_EXIT_GROUP, uintptr(errno), 0, 0)
	}
}

package sandboxinit

import (
	"errors"
	"fmt"
	"os"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/lease"
	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/internal/linux/passwd"
	"skerry.internal/internal/linux/sudo"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// Enter is "runnerd-shim enter ENTRY_FD init ARGS...". It makes an image the root, gives up
// the capabilities that this took, and becomes init.
//
// The host command follows links while the host's root is still mounted, so it must not look up
// a path in an image. It builds all mounts in an empty directory instead. Here, with the host
// gone, a link in the image can lead only to what the sandbox gets anyway.
func Enter(args []string) error {
	runtime.LockOSThread() // the mount namespace and the capabilities are this thread's
	fd, err := strconv.Atoi(args[0])
	if err != nil {
		return err
	}
	var e wire.Entry
	if err := wire.ReadJSON(fd, &e); err != nil {
		return err
	}
	if i := slices.Index(args[:slices.Index(args, "--")], checkBindsFlag); i > 0 {
		if err := checkBinds(args[i+1]); err != nil {
			return err
		}
		args = slices.Delete(args, i, i+2)
	}
	// The filter denies them too. A sandbox from a wire.Layout has its limit already, and keeps it.
	_ = os.WriteFile("/proc/sys/user/max_user_namespaces", []byte("0"), 0)
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil { // bubblewrap's may belong to an outer user namespace
		return os.NewSyscallError("unshare", err)
	}
	if i := slices.Index(args[:slices.Index(args, "--")], wire.ImageServerFlag); i > 0 {
		if err := mountServed(args[i+1], args[i+2], e.Image); err != nil {
			return fmt.Errorf("%w: %w", wire.ErrRootNotMounted, err)
		}
		args = slices.Delete(args, i, i+3)
	}
	if err := changeRoot(&e, path.Dir(os.Args[0])); err != nil {
		return err
	}
	if e.SudoUser != nil {
		sudo.ReadConfig().Link()
		lease.Link()
	}
	if e.ReadOnly {
		if err := remountReadOnly("/"); err != nil {
			return fmt.Errorf("make the image read-only: %w", err)
		}
	}
	if i := slices.Index(args[:slices.Index(args, "--")], wire.ScopedFlag); i > 0 {
		if err := scopeSockets(); err != nil {
			return err
		}
		args = slices.Delete(args, i, i+1)
	}
	if e.Nest != nil {
		permit, err := permitNest(&e)
		if err != nil {
			return fmt.Errorf("prepare the main process's namespace: %w", err)
		}
		args = slices.Insert(args, slices.Index(args, "init")+1, permit...)
	}
	ownerArgs, err := reportOwnerCalls()
	if err != nil {
		return fmt.Errorf("translate the ids of the mounts' owner: %w", err)
	}
	args = slices.Insert(args, slices.Index(args, "init")+1, ownerArgs...)
	if err := confine(&e); err != nil {
		return err
	}
	args[0] = os.Args[0]
	return unix.Exec("./"+path.Base(args[0]), args, os.Environ()) // its absolute path may lead elsewhere by now
}

// mountServed closes the descriptors that follow wire.ImageServerFlag, so the sandbox gets neither.
func mountServed(socket, device, dir string) error {
	var files []*os.File
	for _, number := range []string{socket, device} {
		fd, err := strconv.Atoi(number)
		if err != nil {
			return err
		}
		files = append(files, os.NewFile(uintptr(fd), number))
	}
	defer files[1].Close()
	return ondemand.Mount(files[0], "/proc/self/fd/"+device, dir)
}

// confine leaves the calling thread with the privileges and the filter of init.
func confine(e *wire.Entry) error {
	if err := keepCapabilities(e.Capabilities, e.Nest != nil); err != nil {
		return fmt.Errorf("drop capabilities: %w", err)
	}
	if !e.SetID {
		if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
			return os.NewSyscallError("prctl", err)
		}
	}
	return loadFilter(e.Filter)
}

// changeRoot keeps the working directory at the old root, so that relative paths name its
// mounts while absolute ones resolve in the image. own is the directory of this program, and
// the working directory afterwards.
func changeRoot(e *wire.Entry, own string) error {
	if err := errors.Join(unix.Chdir("/"), unix.Mount(e.Image, e.Image, "", unix.MS_BIND, ""), unix.Chroot(e.Image)); err != nil {
		return fmt.Errorf("enter the image: %w", err)
	}
	adjustFiles(e) // before the mounts, whose files are their users'
	if err := mountScratch(e, own); err != nil {
		return err
	}
	addDirectories(e)
	for _, m := range procLast(e.Mounts) {
		if err := mountInto(m); err != nil {
			return fmt.Errorf("mount %s in the image: %w", m.Path, err)
		}
	}
	programs, err := openBind("."+own, own)
	if err != nil {
		return fmt.Errorf("mount %s in the image: %w", own, err)
	}
	defer programs.Close()
	flags := uintptr(unix.MS_REMOUNT | unix.MS_BIND | unix.MS_RDONLY | unix.MS_NODEV)
	if !e.SetID {
		flags |= unix.MS_NOSUID
	}
	err = errors.Join(unix.Mount("", descriptorPath(programs), "", flags, ""), unix.Chroot("."), unix.Chdir(e.Image))
	if err == nil {
		err = errors.Join(unix.PivotRoot(".", "."), unix.Unmount(".", unix.MNT_DETACH), programs.Chdir())
	}
	return os.NewSyscallError("pivot_root", err)
}

// procLast keeps the image's links from leading through /proc, to the old root or a descriptor, while mount points are made.
func procLast(mounts []wire.EntryMount) []wire.EntryMount {
	var others, inProc []wire.EntryMount
	for _, m := range mounts {
		if strings.HasPrefix(m.Path+"/", "/proc/") {
			inProc = append(inProc, m)
		} else {
			others = append(others, m)
		}
	}
	return append(others, inProc...)
}

func mountInto(m wire.EntryMount) error {
	if m.Tmpfs != "" {
		if err := makeMountPoint(m.Path, true); err != nil {
			return err
		}
		return mountAt("tmpfs", m.Path, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, m.Tmpfs)
	}
	source, err := os.Stat("." + m.Path)
	if err == nil {
		err = makeMountPoint(m.Path, source.IsDir())
	}
	if err != nil {
		return err
	}
	return mountAt("."+m.Path, m.Path, "", unix.MS_BIND|unix.MS_REC, "")
}

// makeMountPoint replaces a link, so that init finds itself and /proc where it expects them.
func makeMountPoint(name string, dir bool) error {
	if have, err := os.Lstat(name); err == nil {
		if have.IsDir() == dir && have.Mode()&os.ModeSymlink == 0 {
			return nil
		}
		if !layer.SameMount("/", path.Dir(name)) {
			return errors.New("a mounted directory has another kind of file there; mount that directory elsewhere")
		}
		if err := os.Remove(name); err != nil {
			return err
		}
	}
	if dir {
		return os.MkdirAll(name, 0o755)
	}
	return createFile(name)
}

func createFile(name string) error {
	return errors.Join(os.MkdirAll(path.Dir(name), 0o755), unix.Mknod(name, unix.S_IFREG|0o644, 0))
}

// addDirectories ignores failures, as adjustFiles does. A home or working directory can be in a mount.
func addDirectories(e *wire.Entry) {
	if e.SudoUser != nil {
		addUser(*e.SudoUser)
	}
	for _, dir := range e.Dirs {
		_ = os.MkdirAll(dir, 0o755)
	}
}

// adjustFiles ignores failures: an instance must start with a full disk or an odd /etc.
func adjustFiles(e *wire.Entry) {
	// Docker adds these two. Scripts look for the second to tell that there is no systemd.
	_ = inDirOf("/etc/mtab", 0, func(dir int, base string) error { return unix.Symlinkat("/proc/mounts", dir, base) })
	_ = unix.Mknod("/.dockerenv", unix.S_IFREG|0o755, 0)
	umask := unix.Umask(0) // a chmod would follow a link
	_ = unix.Mkdir("/tmp", 0o1777)
	unix.Umask(umask)
	for name, text := range e.Files {
		if text == "" {
			_ = inDirOf(name, 0, func(dir int, base string) error { return unix.Unlinkat(dir, base, 0) })
		} else if passwd.ReadText(name) != text {
			replaceFile(name, text)
		}
	}
	for name, lines := range e.Lines {
		before := passwd.ReadText(name)
		text := before
		if name == "/etc/hosts" {
			text, lines = withoutOwnHosts(text), append(lines, markHosts(e.Hosts)...)
		}
		missing := slices.DeleteFunc(lines, func(line string) bool { return strings.Contains(text, line) })
		if len(missing) > 0 {
			text = withLines(text, missing...)
		}
		if text != before {
			replaceFile(name, text)
		}
	}
}

// ownHostsMark ends the lines of /etc/hosts that apply to one instance, and not to those of its snapshots.
const ownHostsMark = " # set by Skerry"

func markHosts(lines []string) (marked []string) {
	for _, line := range lines {
		marked = append(marked, line+ownHostsMark)
	}
	return marked
}

func withoutOwnHosts(text string) string {
	own := func(line string) bool { return strings.HasSuffix(line, ownHostsMark+"\n") }
	return strings.Join(slices.DeleteFunc(slices.Collect(strings.Lines(text)), own), "")
}

// keepCapabilities removes all others from every set of the calling thread. CAP_SYS_ADMIN stays
// until the next exec, because loading a filter may need it. With nests, it stays for one more program.
func keepCapabilities(mask uint64, nests bool) error {
	var inheritable uint32
	if nests {
		inheritable = 1 << unix.CAP_SYS_ADMIN
		if err := passAdmin(); err != nil { // the kernel allows that only while the bounding set has it
			return err
		}
	}
	for capability := range uintptr(64) {
		if mask&(1<<capability) != 0 {
			continue
		}
		if err := unix.Prctl(unix.PR_CAPBSET_DROP, capability, 0, 0, 0); errors.Is(err, unix.EINVAL) {
			break // past the kernel's last capability
		} else if err != nil {
			return err
		}
	}
	mask |= 1 << unix.CAP_SYS_ADMIN
	low, high := uint32(mask), uint32(mask>>32)
	sets := [2]unix.CapUserData{{Effective: low, Permitted: low, Inheritable: inheritable}, {Effective: high, Permitted: high}} // which also empties the ambient set
	return unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0])
}

package layer

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const fuseTimeout = time.Minute

// Mount makes the root visible at Path. The calling thread must be locked and in a private
// mount namespace, as the host's root if Privileged and otherwise as root of the user
// namespace. fuse-overlayfs runs as its child and is killed when the thread ends.
func (r Root) Mount() error { return r.mount("") }

func (r Root) mount(extraOptions string) error {
	if r.Method == Copy {
		return nil
	}
	lower, err := r.lowerWithPool()
	if err == nil && r.OnDemand != nil {
		lower, err = r.withEmptyLayer(lower)
		extraOptions += ",xino=on"
	}
	if err != nil {
		return err
	}
	// Descriptors keep the options short and free of separators.
	var fds []uintptr
	for _, dir := range append([]string{r.upper(), r.work()}, lower...) {
		fd, err := unix.Open(dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
		if err != nil {
			return fmt.Errorf("open a layer: %w", err)
		}
		defer unix.Close(fd)
		fds = append(fds, uintptr(fd))
	}
	if r.Method == FUSE {
		return r.mountFUSE(fds)
	}
	options := layerOptions(fds) + ",index=off" + extraOptions
	if r.Sharing == Metacopy {
		options += ",metacopy=on"
	} else {
		options += ",metacopy=off"
	}
	if r.Privileged {
		options += ",redirect_dir=on"
	} else {
		options += ",userxattr"
	}
	if len(options) >= os.Getpagesize() {
		return fmt.Errorf("mount the overlay: %d layers are too many", len(r.Lower))
	}
	if err := unix.Mount("overlay", r.Path(), "overlay", unix.MS_NODEV, options); err != nil {
		return fmt.Errorf("mount the overlay: %w", err)
	}
	return nil
}

// lowerWithPool returns the image's layers, and those that their stubs need.
func (r Root) lowerWithPool() ([]string, error) {
	switch pool := poolOf(r.Lower...); {
	case pool == "":
		return r.Lower, nil
	case r.Sharing == Metacopy:
		if _, err := os.Lstat(pool.mask() + reserved); err != nil {
			return nil, at("the whiteout that hides the pool", err)
		}
		return slices.Concat([]string{pool.mask()}, r.Lower, []string{pool.data()}), nil
	}
	return nil, errors.New("the layers were unpacked with another images.sharing")
}

// layerOptions names the upper, the work and the lower directories, in that order.
func layerOptions(fds []uintptr) string {
	paths := make([]string, len(fds))
	for i, fd := range fds {
		paths[i] = fmt.Sprint("/proc/self/fd/", fd)
	}
	return "upperdir=" + paths[0] + ",workdir=" + paths[1] + ",lowerdir=" + strings.Join(paths[2:], ":")
}

func (r Root) mountFUSE(fds []uintptr) error {
	var before unix.Stat_t
	if err := unix.Stat(r.Path(), &before); err != nil {
		return fmt.Errorf("find the mount point: %w", err)
	}
	logFD, err := unix.MemfdCreate("fuse-overlayfs", unix.MFD_CLOEXEC)
	if err != nil {
		return err
	}
	log := os.NewFile(uintptr(logFD), "log")
	defer log.Close()
	inherited := make([]uintptr, len(fds))
	for i := range fds {
		inherited[i] = uintptr(3 + i)
	}
	// With the writeback cache, Diff would miss what was written to files that are still open.
	argv := []string{r.FUSEProgram, "-f", "-o", layerOptions(inherited) + ",writeback=0,nodev", r.Path()}
	pid, err := syscall.ForkExec(r.FUSEProgram, argv, &syscall.ProcAttr{
		Dir: "/", Files: append([]uintptr{log.Fd(), log.Fd(), log.Fd()}, fds...),
		Sys: &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true},
	})
	if err != nil {
		return fmt.Errorf("start fuse-overlayfs: %w", err)
	}
	if err := awaitMount(pid, r.Path(), before.Dev); err != nil {
		text, _ := io.ReadAll(io.NewSectionReader(log, 0, 500))
		return fmt.Errorf("fuse-overlayfs %w: %s", err, strings.TrimSpace(string(text)))
	}
	return nil
}

// awaitMount waits until dir is no longer on the device dev.
func awaitMount(pid int, dir string, dev uint64) error {
	for deadline := time.Now().Add(fuseTimeout); time.Now().Before(deadline); time.Sleep(500 * time.Microsecond) {
		var st unix.Stat_t
		if unix.Stat(dir, &st) == nil && st.Dev != dev {
			return nil
		}
		var status unix.WaitStatus
		ended, err := unix.Wait4(pid, &status, unix.WNOHANG, nil)
		if ended == pid && status.Signaled() {
			return fmt.Errorf("ended with signal: %v", status.Signal())
		}
		if ended == pid || errors.Is(err, unix.ECHILD) {
			return errors.New("exited")
		}
	}
	return errors.Join(fmt.Errorf("did not mount in time: %w", os.ErrDeadlineExceeded), unix.Kill(pid, unix.SIGKILL))
}

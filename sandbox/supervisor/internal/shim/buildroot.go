package shim

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

const (
	// buildDir is covered by the new root, after the sources below it are open.
	buildDir      = "/tmp"
	ownDescriptor = "/proc/self/fd/"
)

// buildRoot replaces the root of a new mount namespace with one that has only mounts.
func buildRoot(mounts []wire.LayoutMount, paths []string) error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, ""); err != nil {
		return fmt.Errorf("stop mount propagation to the host: %w", err)
	}
	var sources []*os.File
	for _, path := range paths {
		source, err := openSource(path)
		if err != nil {
			return err
		}
		defer source.Close()
		sources = append(sources, source)
	}
	if err := unix.Mount("tmpfs", buildDir, "tmpfs", unix.MS_NODEV, "mode=755"); err != nil {
		return fmt.Errorf("mount the root: %w", err)
	}
	if err := unix.Mount("", buildDir, "", unix.MS_UNBINDABLE, ""); err != nil { // a source may contain it
		return fmt.Errorf("mount the root: %w", err)
	}
	for i, m := range mounts {
		if err := addMount(m, sources, innermost(mounts[:i], m.Path)); err != nil {
			return fmt.Errorf("mount %s: %w", m.Path, err)
		}
	}
	if err := leaveHost(); err != nil {
		return fmt.Errorf("change the root: %w", err)
	}
	return restrictBinds(mounts)
}

// openSource opens a path in this mount namespace. An inherited descriptor belongs to another and
// cannot be mounted, so it is opened again by its name, compared and closed.
func openSource(path string) (*os.File, error) {
	fd, err := strconv.Atoi(strings.TrimPrefix(path, ownDescriptor))
	if err != nil {
		return os.OpenFile(path, unix.O_PATH, 0)
	}
	defer unix.Close(fd)
	name, err := os.Readlink(path)
	if err != nil {
		return nil, err
	}
	source, err := os.OpenFile(name, unix.O_PATH, 0)
	if err != nil {
		return nil, err
	}
	var want, got unix.Stat_t
	if unix.Fstat(fd, &want) != nil || unix.Fstat(int(source.Fd()), &got) != nil || got.Dev != want.Dev || got.Ino != want.Ino {
		source.Close()
		return nil, fmt.Errorf("%s is a symbolic link or was replaced during the launch", name)
	}
	return source, nil
}

// innermost returns the last of mounts that contains path, or the zero value.
func innermost(mounts []wire.LayoutMount, path string) wire.LayoutMount {
	for _, m := range slices.Backward(mounts) {
		if strings.HasPrefix(path+"/", m.Path+"/") {
			return m
		}
	}
	return wire.LayoutMount{}
}

// addMount creates no mount point in a parent that will be read-only.
func addMount(m wire.LayoutMount, sources []*os.File, parent wire.LayoutMount) error {
	target, source, flags, dir := buildDir+m.Path, m.Type, m.Flags, true
	if m.Type == "" {
		info, err := sources[m.Source].Stat()
		if err != nil {
			return err
		}
		source, flags, dir = fmt.Sprint(ownDescriptor, sources[m.Source].Fd()), unix.MS_BIND|unix.MS_REC, info.IsDir()
	}
	if _, err := os.Lstat(target); err != nil && parent.Flags&unix.MS_RDONLY == 0 {
		if err := createMountPoint(target, dir); err != nil {
			return err
		}
	}
	return unix.Mount(source, target, m.Type, flags, m.Data)
}

func createMountPoint(name string, dir bool) error {
	if dir {
		return os.MkdirAll(name, 0o755)
	}
	if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
		return err
	}
	return unix.Mknod(name, unix.S_IFREG|0o644, 0)
}

func leaveHost() error {
	if err := unix.Mount("", buildDir, "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return err
	}
	if err := unix.Chdir(buildDir); err != nil {
		return err
	}
	if err := unix.PivotRoot(".", "."); err != nil {
		return err
	}
	if err := unix.Unmount(".", unix.MNT_DETACH); err != nil {
		return err
	}
	return unix.Chdir("/")
}

// restrictBinds gives each bind its flags, at every depth. A new bind has only the host's.
func restrictBinds(mounts []wire.LayoutMount) error {
	table, err := readMountTable(os.Getpid())
	if err != nil {
		return err
	}
	mounts = slices.Clone(mounts)
	for i, m := range mounts {
		if resolved, err := filepath.EvalSymlinks(m.Path); err == nil { // or a later mount hides it
			mounts[i].Path = resolved
		}
	}
	for _, entry := range table.visible() {
		bind := innermost(mounts, entry.point)
		if bind.Type != "" || bind.Flags&^entry.restrictions() == 0 {
			continue
		}
		err := unix.Mount("", entry.point, "", unix.MS_REMOUNT|unix.MS_BIND|bind.Flags|entry.restrictions(), "")
		closed := errors.Is(err, unix.EACCES) && entry.point != bind.Path // even to the sandbox's root user
		if err != nil && !closed {
			return fmt.Errorf("restrict the mount at %s: %w", entry.point, err)
		}
	}
	return nil
}

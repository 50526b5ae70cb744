package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/tooltest"
)

// hideTools makes all tools unusable except the declared ones, so that a test has the same result
// whatever the machine has installed. The caller must have a mount namespace of its own.
func hideTools(declared []string) error {
	var kept, hidden []string
	for tool, entries := range tooltest.Files {
		for _, entry := range entries {
			inDir := filepath.Dir(entry) == tooltest.Dir
			switch isDeclared := slices.Contains(declared, tool); {
			case isDeclared && inDir:
				kept = append(kept, tooltest.Find(entry)...)
			case !isDeclared && !inDir:
				hidden = append(hidden, findAll(entry)...)
			}
		}
	}
	if err := keepOnly(tooltest.Dir, kept); err != nil {
		return err
	}
	for _, path := range hidden {
		if err := mask(path); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return nil
}

// findAll is tooltest.Find, but returns a program from every directory of PATH that has it.
func findAll(entry string) (paths []string) {
	if filepath.IsAbs(entry) {
		return tooltest.Find(entry)
	}
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		if path, err := exec.LookPath(filepath.Join(dir, entry)); err == nil {
			paths = append(paths, path)
		}
	}
	return paths
}

// keepOnly replaces a directory with one that has only some of its subdirectories.
func keepOnly(dir string, kept []string) error {
	original, err := os.Open(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer original.Close()
	if err := unix.Mount("none", dir, "tmpfs", 0, "mode=755"); err != nil {
		return fmt.Errorf("%s: %w", dir, err)
	}
	for _, path := range kept {
		if err := os.Mkdir(path, 0o755); err != nil {
			return err
		}
		source := fmt.Sprintf("/proc/self/fd/%d/%s", original.Fd(), filepath.Base(path))
		if err := unix.Mount(source, path, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
	}
	return nil
}

// mask covers a directory with an empty one, and a file with one that is neither a program nor a C header.
func mask(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if info.IsDir() {
		return unix.Mount("none", path, "tmpfs", unix.MS_RDONLY, "mode=755")
	}
	return unix.Mount("/etc/os-release", path, "", unix.MS_BIND, "")
}

// Package programs finds standalone package managers and makes them visible to the
// steps of an environment change.
package programs

import (
	"bytes"
	"context"
	"debug/elf"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/linux/hostprobe"
	"skerry.internal/sandbox"
)

const (
	copiesDir  = "programs"
	sandboxDir = "/run/skerry-programs"
)

// Program has a program's path on the host and in a step. Both are empty if it was not found.
type Program struct{ Host, Sandbox string }

// Finder searches directories for programs.
type Finder struct {
	// Dirs are searched in order.
	Dirs []string
	// DataDir receives a copy of a program that sandboxes cannot see. The program's
	// own directory stays hidden, and agents' users need no access to it.
	DataDir string
	// Visible reports whether sandboxes see a path of the host.
	Visible func(path string) bool
}

// SearchPath returns PATH and the directories that the tools' installers use.
func SearchPath() []string {
	dirs := append(filepath.SplitList(os.Getenv("PATH")), "/usr/local/bin")
	if home, err := os.UserHomeDir(); err == nil {
		dirs = append(dirs, filepath.Join(home, ".local/bin"), filepath.Join(home, ".cargo/bin"), filepath.Join(home, "bin"))
	}
	return dirs
}

// Find returns the first usable program with this name. It returns an error only
// if there are candidates and none is usable, or if the check of one is inconclusive.
func (f Finder) Find(ctx context.Context, name string) (Program, error) {
	var rejected error
	for _, dir := range f.Dirs {
		path, err := exec.LookPath(filepath.Join(dir, name))
		if err != nil || !filepath.IsAbs(dir) {
			continue
		}
		if f.Sees(path) {
			return Program{path, path}, nil
		}
		copied := filepath.Join(f.DataDir, copiesDir, name)
		if err = copyProgram(ctx, path, copied); err == nil {
			return Program{copied, filepath.Join(sandboxDir, name)}, nil
		}
		if hostprobe.Inconclusive(err) {
			return Program{}, fmt.Errorf("%s: %w", path, err)
		}
		rejected = errors.Join(rejected, fmt.Errorf("%s: %w", path, err))
	}
	return Program{}, rejected
}

// Sees reports whether sandboxes see both a path and the file that it links to.
func (f Finder) Sees(path string) bool {
	target, err := filepath.EvalSymlinks(path)
	return err == nil && f.Visible(path) && f.Visible(target)
}

func copyProgram(ctx context.Context, from, to string) error {
	source, err := os.Stat(from)
	if err != nil {
		return err
	}
	if old, err := os.Stat(to); err == nil && old.Size() == source.Size() && sameContent(from, to) {
		return nil
	}
	binary, err := elf.Open(from)
	if err != nil {
		return fmt.Errorf("not a standalone program: %w", err)
	}
	_ = binary.Close()
	content, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	dir := filepath.Dir(to)
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.Chmod(dir, 0o755), atomicfile.Write(to, content, 0o755), os.Chmod(to, 0o755)); err != nil {
		return err
	}
	if err := tryProgram(ctx, to); err != nil {
		return errors.Join(fmt.Errorf("does not run outside its installation: %w", err), os.Remove(to))
	}
	return nil
}

// sameContent does not compare times, because a copy with its source's would look old to a scratch cleaner.
func sameContent(from, to string) bool {
	source, err := os.ReadFile(from)
	copied, copyErr := os.ReadFile(to)
	return err == nil && copyErr == nil && bytes.Equal(source, copied)
}

// tryProgram retries while a concurrent fork still has the new file open for writing.
func tryProgram(ctx context.Context, path string) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for {
		if _, err := exec.CommandContext(ctx, path, "--version").Output(); !errors.Is(err, syscall.ETXTBSY) {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// Binds returns the mounts that a step needs for the copied programs.
func Binds(dataDir string) []sandbox.Bind {
	dir := filepath.Join(dataDir, copiesDir)
	if _, err := os.Stat(dir); err != nil {
		return nil
	}
	return []sandbox.Bind{{Source: dir, Target: sandboxDir}}
}

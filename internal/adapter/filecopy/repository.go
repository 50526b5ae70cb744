package filecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// repository is what git knows about a local working tree, apart from its .gitignore files.
type repository struct {
	// excludes are the texts of the global ignore file and of info/exclude.
	excludes   [2]string
	ignoreCase bool
	// top is empty for a directory that is in no working tree.
	top string
	// tracked is the result of trackedPaths, once it was needed.
	tracked map[string]fs.FileMode
	// err is why some rules may be missing.
	err error
}

// openRepository returns nil unless dir, which has a .git, is the top of a working tree.
func openRepository(ctx context.Context, dir string) *repository {
	out, err := git(ctx, dir, "rev-parse", "--is-inside-work-tree", "--show-cdup", "--git-path", "info/exclude")
	exclude, isTop := strings.CutPrefix(strings.TrimSuffix(out, "\n"), "true\n\n")
	if err == nil && !isTop || err != nil && strings.Contains(err.Error(), "not a git repository") {
		return nil
	}
	if err != nil {
		exclude = ".git/info/exclude"
	}
	r := userSettings(ctx, dir)
	var readErr, caseErr error
	r.excludes[1], readErr = readRules(dir, exclude)
	out, caseErr = gitConfig(ctx, dir, "bool", "core.ignoreCase", "false")
	r.top, r.ignoreCase = dir, out == "true"
	if err := cmp.Or(err, r.err, readErr, caseErr); err != nil {
		r.err = fmt.Errorf("cannot find out what git ignores in %s: %w", dir, err)
	}
	return r
}

// userSettings returns the global ignore file that applies in dir. If git fails, that is the default one.
func userSettings(ctx context.Context, dir string) *repository {
	home, _ := os.UserHomeDir() // without one, there is no such file
	standard := filepath.Join(cmp.Or(os.Getenv("XDG_CONFIG_HOME"), filepath.Join(cmp.Or(os.Getenv("HOME"), home), ".config")), "git", "ignore")
	name, err := gitConfig(ctx, dir, "path", "core.excludesFile", standard)
	text, readErr := readRules(dir, name)
	return &repository{excludes: [2]string{text}, err: cmp.Or(err, readErr)}
}

// readRules returns "" if name, which may be relative to dir, is not a file. /dev/null is common.
func readRules(dir, name string) (string, error) {
	if !filepath.IsAbs(name) {
		name = filepath.Join(dir, name)
	}
	info, err := os.Stat(name)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || err == nil && !info.Mode().IsRegular() {
		return "", nil
	}
	text, err := os.ReadFile(name)
	return string(text), err
}

// gitConfig returns unset if the key is not set, or git fails.
func gitConfig(ctx context.Context, dir, kind, key, unset string) (string, error) {
	out, err := git(ctx, dir, "config", "-z", "--"+kind, "--get", key)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == 1 {
		return unset, nil
	} else if err != nil {
		return unset, err
	}
	return strings.TrimSuffix(out, "\x00"), nil
}

// git runs in the repository of dir, even if a hook of another one started this process.
func git(ctx context.Context, dir string, args ...string) (string, error) {
	// A download can look like a bare repository, whose settings could name a command.
	cmd := exec.CommandContext(ctx, "git", append([]string{"-c", "safe.bareRepository=explicit", "-c", "core.fsmonitor="}, args...)...)
	cmd.Dir = dir
	cmd.Env = append(slices.DeleteFunc(cmd.Environ(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains([]string{"GIT_DIR", "GIT_COMMON_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_CONFIG"}, name)
	}), "LC_ALL=C")
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s (%w)", strings.Join(strings.Fields(string(exit.Stderr)), " "), err)
	}
	return string(out), err
}

// tracks is not safe for concurrent use.
func (r *repository) tracks(ctx context.Context, p string, isDir bool) bool {
	if r.tracked == nil {
		r.tracked = trackedPaths(ctx, r.top)
	}
	mode, ok := r.tracked[p]
	return ok && mode.IsDir() == isDir
}

// trackedPaths returns the files that a repository tracks, and their parents as fs.ModeDir.
// If git fails, the report lists such files as ignored.
func trackedPaths(ctx context.Context, dir string) map[string]fs.FileMode {
	out, _ := git(ctx, dir, "ls-files", "-z", "--recurse-submodules")
	tracked := map[string]fs.FileMode{}
	for p := range strings.SplitSeq(out, "\x00") {
		if !fs.ValidPath(strings.ToValidUTF8(p, "_")) {
			continue
		}
		tracked[p] = 0
		for p = path.Dir(p); p != "." && !tracked[p].IsDir(); p = path.Dir(p) {
			tracked[p] = fs.ModeDir
		}
	}
	return tracked
}

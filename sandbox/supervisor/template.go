package supervisor

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/proc"
)

// template returns the spec of a prepared sandbox with the given name: everything
// that is not in an assignment.
func template(s *Spec, name string) Spec {
	t := *s
	t.Version, t.ID, t.Prepared, t.Timeout, t.Quota = SpecVersion, name, true, 0, nil
	t.Argv, t.Parts = s.Parts.Argv, &Parts{Sources: s.Parts.Sources}
	t.Parts.Private, t.Files = withStandIn(s.Parts.Files, s.Parts.Private, name)
	t.Cgroups = slices.Clone(s.Cgroups)
	for i, c := range t.Cgroups {
		t.Cgroups[i].Path = filepath.Join(filepath.Dir(c.Path), name)
	}
	return t
}

// hostState describes what a template's paths refer to now: each file's identity,
// owner and mode, and the mounts above and below it. A sandbox keeps its sources
// in use, so their inode and device numbers cannot be reused.
func hostState(t *Spec) (string, error) {
	paths := append([]string{t.Argv[0]}, t.Parts.Sources...)
	for _, f := range t.Files {
		if f.Path != "" {
			paths = append(paths, f.Path)
		}
	}
	var state strings.Builder
	for i, path := range paths {
		resolved, st, err := locate(path)
		if err != nil {
			return "", err
		}
		paths[i] = resolved + "/"
		fmt.Fprintln(&state, resolved, st.Dev, st.Ino, st.Uid, st.Gid, st.Mode)
		if st.Mode&unix.S_IFMT == unix.S_IFREG {
			fmt.Fprintln(&state, st.Mtim.Nano())
		}
	}
	mounts, err := os.ReadFile("/proc/thread-self/mountinfo")
	for line := range strings.Lines(string(mounts)) {
		if mountAffects(line, paths) {
			state.WriteString(line)
		}
	}
	return state.String(), err
}

func locate(path string) (resolved string, st unix.Stat_t, err error) {
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return "", st, err
	}
	defer unix.Close(fd)
	if err := unix.Fstat(fd, &st); err != nil {
		return "", st, err
	}
	resolved, err = os.Readlink(fmt.Sprint("/proc/self/fd/", fd))
	return resolved, st, err
}

// mountAffects takes a line of mountinfo and paths that end in a slash.
func mountAffects(line string, paths []string) bool {
	fields := strings.SplitN(line, " ", 6)
	if len(fields) < 6 {
		return true
	}
	point := strings.TrimSuffix(proc.UnescapeMountPoint(fields[4]), "/") + "/"
	return slices.ContainsFunc(paths, func(path string) bool { return strings.HasPrefix(path, point) || strings.HasPrefix(point, path) })
}

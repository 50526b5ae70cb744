package supervisor

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// A stand-in is the empty directory that a prepared sandbox mounts in place of
// Parts.Private. It receives that directory's content and name with the command.

// withStandIn returns the stand-in's path, and files with their paths moved into it.
func withStandIn(files []FileArg, private, name string) (string, []FileArg) {
	if private == "" {
		return "", files
	}
	standIn := filepath.Join(filepath.Dir(private), name)
	files = slices.Clone(files)
	for i, f := range files {
		if rest, inside := below(f.Path, private); inside {
			files[i].Path = standIn + rest
		}
	}
	return standIn, files
}

func below(path, dir string) (rest string, inside bool) {
	rest, inside = strings.CutPrefix(path, dir)
	return rest, inside && dir != "" && (rest == "" || rest[0] == '/')
}

// makeStandIn creates the directories that a template mounts from its stand-in.
func makeStandIn(t *Spec) error {
	for _, f := range t.Files {
		if _, inside := below(f.Path, t.Parts.Private); inside {
			if err := errors.Join(os.MkdirAll(f.Path, 0o711), os.Chmod(f.Path, 0o711)); err != nil {
				return err
			}
		}
	}
	return nil
}

// handOver gives standIn the owner, mode, entries and name of dir. Sockets keep listening.
func handOver(dir, standIn string) error {
	var st unix.Stat_t
	if err := unix.Lstat(dir, &st); err != nil {
		return err
	}
	if err := errors.Join(unix.Lchown(standIn, int(st.Uid), int(st.Gid)), unix.Chmod(standIn, st.Mode&0o7777)); err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		from, to := filepath.Join(dir, e.Name()), filepath.Join(standIn, e.Name())
		if e.IsDir() && unix.Access(to, unix.F_OK) == nil { // it is mounted too
			if err := handOver(from, to); err != nil {
				return err
			}
		}
		if err := unix.Rename(from, to); err != nil {
			return err
		}
	}
	return unix.Rename(standIn, dir)
}

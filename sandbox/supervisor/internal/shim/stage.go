package shim

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// stage makes host paths reachable for an unprivileged bubblewrap. bubblewrap
// resolves even an inherited descriptor back to a path and walks it with the
// rights of the sandbox's user, who may not traverse the data directory's
// parents. So a privileged shim binds each path below a tmpfs of its own, in a
// mount namespace that only its main thread and bubblewrap are in.
type stage struct {
	dir string
	n   int
}

// enterStage moves the calling thread, which must be locked and start the host
// command, into a new mount namespace.
func enterStage(dir string) (*stage, error) {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return nil, fmt.Errorf("stage mounts: new mount namespace: %w", err)
	}
	// Mounts and unmounts of the host still arrive here, none goes back.
	err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, "")
	if err != nil && !errors.Is(err, unix.EINVAL) { // EINVAL: "/" is no mount point
		return nil, fmt.Errorf("stage mounts: make / a slave: %w", err)
	}
	return &stage{dir: dir}, nil
}

// openAll opens every path while the stage's directory is not yet covered, and
// only then binds them, so that a path below that directory still works.
func (s *stage) openAll(files []wire.FileArg) (map[string]*os.File, error) {
	opened := make(map[string]*os.File)
	for _, f := range files {
		if f.Path == "" || f.Mapped {
			continue
		}
		file, err := openPath(f.Name, f.Path)
		if err != nil {
			closeAll(opened)
			return nil, err
		}
		opened[f.Name] = file
	}
	if err := unix.Mount("skerry-stage", s.dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "size=64k,mode=0755"); err != nil {
		closeAll(opened)
		return nil, fmt.Errorf("stage mounts: tmpfs on %s: %w", s.dir, err)
	}
	return opened, nil
}

func closeAll(files map[string]*os.File) {
	for _, f := range files {
		f.Close()
	}
}

func (s *stage) nextPath() string {
	s.n++
	return filepath.Join(s.dir, strconv.Itoa(s.n))
}

// addNode falls back to the host's node, as runc does, if the daemon may not create one or tmpfs has no ACLs.
func (s *stage) addNode(f wire.FileArg, from *os.File) (*os.File, error) {
	target := s.nextPath()
	if copyNode(from, target, *f.Access) != nil {
		return s.bind(f.Name, from, false)
	}
	return openPath(f.Name, target)
}

// bind puts an opened file or directory onto the stage and opens it there.
func (s *stage) bind(name string, from *os.File, detached bool) (*os.File, error) {
	info, err := from.Stat()
	if err != nil {
		return nil, fmt.Errorf("stage %s: %w", name, err)
	}
	target := s.nextPath()
	if info.IsDir() {
		err = os.Mkdir(target, 0o755)
	} else {
		err = os.WriteFile(target, nil, 0o644)
	}
	if err != nil {
		return nil, fmt.Errorf("stage %s: %w", name, err)
	}
	if detached {
		err = unix.MoveMount(int(from.Fd()), "", unix.AT_FDCWD, target, unix.MOVE_MOUNT_F_EMPTY_PATH)
	} else {
		err = unix.Mount(fmt.Sprint(ownDescriptor, from.Fd()), target, "", unix.MS_BIND|unix.MS_REC, "")
	}
	if err != nil {
		return nil, fmt.Errorf("stage %s: bind: %w", name, err)
	}
	return openPath(name, target)
}

// addStagedFiles fills the table like addFiles, with paths taken by way of the
// stage.
func addStagedFiles(t *fdTable, spec *wire.Spec, mapped map[string]*os.File) error {
	s, err := enterStage(spec.StageDir)
	if err != nil {
		return err
	}
	opened, err := s.openAll(spec.Files)
	if err != nil {
		return err
	}
	defer closeAll(opened)
	return t.addFiles(spec.Files, func(f wire.FileArg) (*os.File, error) {
		if f.Access != nil {
			return s.addNode(f, opened[f.Name])
		}
		if from := cmp.Or(opened[f.Name], mapped[f.Name]); from != nil {
			return s.bind(f.Name, from, f.Mapped)
		}
		return openFile(f)
	})
}

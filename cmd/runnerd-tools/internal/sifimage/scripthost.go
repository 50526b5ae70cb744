package sifimage

import (
	"context"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"

	"mvdan.cc/sh/v3/expand"
	"mvdan.cc/sh/v3/interp"

	"skerry.internal/cmd/runnerd-tools/internal/squashfs"
)

// scriptHost shows the image's files to the interpreter, and notices when a script needs anything else.
type scriptHost struct {
	files      *squashfs.FS
	incomplete atomic.Bool
}

func (h *scriptHost) newShell() (*interp.Runner, error) {
	var env []string
	for _, name := range perCommand {
		env = append(env, name+"="+unknown)
	}
	inRoot := func(r *interp.Runner) error { // interp.Dir would look at the host
		r.Dir = "/"
		return nil
	}
	return interp.New(inRoot, interp.Env(expand.ListEnviron(env...)), interp.StdIO(nil, io.Discard, h),
		interp.CallHandler(h.call), interp.ExecHandlers(func(interp.ExecHandlerFunc) interp.ExecHandlerFunc { return h.exec }),
		interp.OpenHandler(h.open), interp.StatHandler(h.stat), interp.AccessHandler(h.access), interp.ReadDirHandler2(h.readDir))
}

// Write is standard error, where the interpreter reports what it cannot do.
func (h *scriptHost) Write(p []byte) (int, error) {
	h.incomplete.Store(true)
	return len(p), nil
}

// call notices the builtins that search the host for programs, resolve links there, or read its umask.
func (h *scriptHost) call(_ context.Context, args []string) ([]string, error) {
	if slices.Contains([]string{"command", "type", "pwd", "umask"}, args[0]) {
		h.incomplete.Store(true)
	}
	return args, nil
}

func (h *scriptHost) exec(ctx context.Context, _ []string) error {
	h.incomplete.Store(true)
	_, _ = io.WriteString(interp.HandlerCtx(ctx).Stdout, unknown) // nothing may be reading
	return nil
}

// mountedLater are the directories whose files a command does not get from the image.
var mountedLater = []string{"/dev/", "/proc/", "/sys/", "/data/", "/workspace/", "/usr/local/Ascend/driver/"}

func (h *scriptHost) find(name string, follow bool) (*squashfs.File, error) {
	mounted := slices.ContainsFunc(mountedLater, func(dir string) bool { return strings.HasPrefix(name+"/", dir) })
	if mounted || strings.Contains(name, unknown) {
		h.incomplete.Store(true)
	}
	file, err := h.files.Find(name, follow)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: name, Err: err}
	}
	return file, nil
}

type openFile struct {
	io.ReadCloser
	io.Writer
}

func (h *scriptHost) open(ctx context.Context, name string, flag int, _ os.FileMode) (io.ReadWriteCloser, error) {
	writes := flag&(os.O_WRONLY|os.O_RDWR) != 0
	if writes || name == os.DevNull {
		if name != os.DevNull {
			h.incomplete.Store(true)
		}
		return openFile{io.NopCloser(strings.NewReader("")), io.Discard}, nil
	}
	if !path.IsAbs(name) {
		name = path.Join(interp.HandlerCtx(ctx).Dir, name)
	}
	file, err := h.find(name, true)
	if err != nil {
		h.incomplete.Store(true) // a mount may have it
		return nil, err
	}
	return openFile{io.NopCloser(file.Open()), io.Discard}, nil
}

func (h *scriptHost) stat(_ context.Context, name string, follow bool) (fs.FileInfo, error) {
	file, err := h.find(name, follow)
	if err != nil {
		return nil, err
	}
	return file.FileInfo(), nil
}

// access grants what any user may do. An access mode has the bits of a file's mode for others.
func (h *scriptHost) access(_ context.Context, name string, mode interp.AccessMode) error {
	file, err := h.find(name, true)
	if err == nil && file.Mode&(int64(mode)*0o111) == 0 {
		return fs.ErrPermission
	}
	return err
}

func (h *scriptHost) readDir(_ context.Context, name string) (list []fs.DirEntry, _ error) {
	dir, err := h.find(name, true)
	if err != nil {
		return nil, err
	}
	entries, err := dir.List()
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		file, err := h.files.Stat(e)
		if err != nil {
			return nil, err
		}
		list = append(list, fs.FileInfoToDirEntry(file.FileInfo()))
	}
	return list, nil
}

package filecopy

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"syscall"

	"connectrpc.com/connect"

	"skerry.internal/internal/linux/hostbind"
	"skerry.internal/proto/problem"
)

// LocalField is the field of errors about a local path.
const LocalField = "local_path"

// Local is a file or directory on the client's machine. It need not exist. Its owner must Close it.
type Local struct {
	// Path is absolute, and has no symlinks.
	Path string

	root *os.Root // no access leaves it
	name string   // in root, with slashes
	dir  *os.Root // Path itself, once a Sync has opened it
	// private has Skerry's own data and credentials below Path.
	private []string
	// forModel is set if a model named the path.
	forModel bool
}

// OpenLocal opens a path that the user named. Its symlinks are followed.
func OpenLocal(name string, private hostbind.Private) (*Local, error) {
	name, err := filepath.Abs(name)
	if err != nil {
		return nil, err
	}
	existing, rest, err := resolve(name)
	if err != nil {
		return nil, localError(name, err)
	}
	return openBelow(existing, filepath.Join(existing, rest), existing, private)
}

// resolve follows the symlinks in the part of an absolute path that exists.
func resolve(name string) (existing, rest string, err error) {
	for _, err = os.Lstat(name); errors.Is(err, fs.ErrNotExist) && filepath.Dir(name) != name; _, err = os.Lstat(name) {
		name, rest = filepath.Dir(name), filepath.Join(filepath.Base(name), rest)
	}
	existing, err = filepath.EvalSymlinks(name)
	if err != nil && !errors.As(err, new(*fs.PathError)) { // a loop of symlinks
		err = &fs.PathError{Op: "resolve", Path: name, Err: err}
	}
	return existing, rest, err
}

// openBelow opens name in dir. existing is name, or its nearest parent that exists.
func openBelow(dir, name, existing string, private hostbind.Private) (*Local, error) {
	info, err := os.Lstat(existing)
	if err != nil {
		return nil, localError(name, err)
	}
	below, err := private.Below(existing, info)
	if errors.Is(err, hostbind.ErrPrivate) {
		return nil, refusal(connect.CodePermissionDenied, problem.PathSensitive, "choose another path", "%s has Skerry's own data or credentials", name)
	} else if err != nil {
		return nil, localError(name, err)
	}
	l := &Local{Path: name}
	if existing == name {
		for _, p := range below {
			l.private = append(l.private, path.Clean("./"+filepath.ToSlash(p)))
		}
	}
	if l.name, err = filepath.Rel(dir, name); err == nil {
		l.name = filepath.ToSlash(l.name)
		l.root, err = os.OpenRoot(dir)
	}
	if err != nil {
		return nil, localError(name, err)
	}
	return l, nil
}

// Close releases the directories.
func (l *Local) Close() {
	_ = l.root.Close()
	if l.dir != nil {
		_ = l.dir.Close()
	}
}

// IsDir reports whether the path is a directory now.
func (l *Local) IsDir() bool {
	info, err := l.root.Lstat(l.name)
	return err == nil && info.IsDir()
}

// Open opens a regular file.
func (l *Local) Open() (*os.File, fs.FileInfo, error) {
	info, err := l.root.Lstat(l.name)
	if err != nil {
		return nil, nil, l.explain(err)
	}
	if !info.Mode().IsRegular() {
		return nil, nil, l.notAFile()
	}
	f, err := l.root.Open(l.name)
	return f, info, l.explain(err)
}

// Save writes a file that no record covers, and its missing parents. Without overwrite, a file that exists
// is an error unless it has the same content. A file that is replaced keeps its permissions.
func (l *Local) Save(ctx context.Context, mode fs.FileMode, overwrite bool, backups *Backups, fill func(io.Writer) error) error {
	if old, err := l.root.Lstat(l.name); err == nil {
		mode = old.Mode().Perm()
	}
	return l.save(ctx, mode, overwrite, backups, fill)
}

func (l *Local) save(ctx context.Context, mode fs.FileMode, overwrite bool, backups *Backups, fill func(io.Writer) error) (err error) {
	old, err := l.root.Lstat(l.name)
	if err == nil && !old.Mode().IsRegular() {
		return l.notAFile()
	}
	parents := l.missingParents()
	defer func() {
		for i := 0; err != nil && i < len(parents); i++ {
			if info, err := l.root.Lstat(parents[i]); err == nil && info.IsDir() {
				_ = l.root.Remove(parents[i]) // fails if another call has put a file there
			}
		}
	}()
	if err := l.root.MkdirAll(path.Dir(l.name), 0o777); err != nil {
		return l.explain(err)
	}
	sum := sha256.New()
	err = install(l.root, l.name, overwrite, func(tmp string) error {
		err := create(l.root, tmp, mode, func(w io.Writer) error { return fill(io.MultiWriter(w, sum)) })
		if err == nil && old != nil {
			err = l.root.Chmod(tmp, mode) // the umask applies only to new files
		}
		if err == nil && overwrite {
			_, err = backups.keepOther(l.root, l.name, tmp)
		}
		return err
	})
	if !errors.Is(err, fs.ErrExist) {
		return l.explain(err)
	}
	if have, err := digestOf(ctx, l.root, l.name); err == nil && bytes.Equal(have[:], sum.Sum(nil)) {
		return nil
	}
	return refusal(connect.CodeAlreadyExists, problem.AlreadyExists, "choose another path, or set if_exists to overwrite", "%s exists with other content", l.Path)
}

// missingParents starts with the innermost.
func (l *Local) missingParents() (dirs []string) {
	for dir := path.Dir(l.name); dir != "."; dir = path.Dir(dir) {
		if _, err := l.root.Lstat(dir); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		dirs = append(dirs, dir)
	}
	return dirs
}

func (l *Local) makeDir() (err error) {
	if l.dir != nil {
		return nil
	}
	if err = l.root.MkdirAll(l.name, 0o777); err == nil {
		l.dir, err = l.root.OpenRoot(l.name)
	}
	return l.explain(err)
}

func (l *Local) notAFile() error {
	return refusal(connect.CodeFailedPrecondition, problem.NotAFile, "choose another path", "%s is not a regular file", l.Path)
}

func (l *Local) explain(err error) error { return localError(l.Path, err) }

// localError turns an error of the file system into a problem, and returns others unchanged.
func localError(name string, err error) error {
	pathErr, linkErr := new(fs.PathError), new(os.LinkError)
	var errno syscall.Errno
	switch {
	case problem.Of(err) != nil:
		return err
	case errors.Is(err, fs.ErrNotExist):
		return refusal(connect.CodeNotFound, problem.NotFound, "check the path", "%s does not exist on this machine, or is a broken symlink", name)
	case errors.As(err, &pathErr):
		err = pathErr.Err
	case errors.As(err, &linkErr):
		err = linkErr.Err
	case !errors.As(err, &errno):
		return err
	}
	return refusal(connect.CodeFailedPrecondition, problem.InvalidArgument, "choose another path", "%s: %v", name, err)
}

func refusal(code connect.Code, reason, remedy, format string, args ...any) error {
	e := problem.New(code, reason, remedy, format, args...)
	e.Field = LocalField
	return e
}

package workspace

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/proto/problem"
)

// What to do when the path of a write exists.
const (
	IfExistsError     = "error"
	IfExistsOverwrite = "overwrite"
	IfExistsAppend    = "append"
)

// Write asks for one file to be written.
type Write struct {
	// Path is workspace-relative; Write checks it.
	Path string
	// IfExists is one of the constants; "" is IfExistsError.
	IfExists string
	// Mode of a new file; 0: 0644. An overwritten file keeps its own.
	Mode uint32
	// Digest, when not zero, must be the SHA-256 of the staged content.
	Digest cas.Digest
	// Sensitive allows a path that the floor refuses.
	Sensitive bool
}

// Staged is content that lies beside the workspace, ready to be put into it.
// Its owner must Close it; what was not installed is removed then.
type Staged struct {
	w     *writer
	file  *os.File
	name  string
	sum   hash.Hash
	Bytes int64
	// edited is the file from which the content was derived, if any.
	edited *unix.Stat_t
}

// Check validates the request's fields and gives the cleaned path.
func (w *writer) Check(req Write) (string, error) {
	p, err := targetPath(w.dir.Tree(), req.Path)
	if err != nil {
		return "", err
	}
	if p == "" {
		return "", problem.Invalid("path", "name a file", "is empty")
	}
	switch req.IfExists {
	case "", IfExistsError, IfExistsOverwrite, IfExistsAppend:
	default:
		return "", problem.Invalid("ifExists", "use error, overwrite or append", "%q is not known", req.IfExists)
	}
	if req.Mode > 0o777 {
		return "", problem.Invalid("mode", "use permission bits up to 0777", "%#o has other bits", req.Mode)
	}
	// The kernel takes paths up to PATH_MAX, the host's part included.
	if most := unix.PathMax - len(w.dir.Tree()) - 2; len(p) > most {
		return "", problem.Limit("path", fmt.Sprintf("%d bytes on this runner", most), "use a shorter path")
	}
	if req.Sensitive {
		return p, nil
	}
	return p, w.floor.CheckWrite("path", p)
}

// Stage makes an empty staged file.
func (w *writer) Stage() (*Staged, error) {
	file, err := os.CreateTemp(w.dir.path+"/tmp", "write-*")
	if err != nil {
		return nil, fmt.Errorf("stage write: %w", err)
	}
	return &Staged{w: w, file: file, name: file.Name(), sum: sha256.New()}, nil
}

// Expect refuses content of a size that cannot fit, whatever else the workspace holds by then.
func (s *Staged) Expect(ctx context.Context, req Write, size uint64) error {
	limits := s.w.meter.limits()
	if size > uint64(limits.MaxFileBytes) {
		return tooLarge(limits.MaxFileBytes)
	}
	p, err := s.w.Check(req)
	if err != nil || limits.Quota.Bytes <= 0 || size <= uint64(limits.Quota.Bytes) {
		return err
	}
	return s.w.meter.room(ctx, p, int64(size), req.IfExists == IfExistsAppend) // it may replace a larger file
}

// Write adds content.
func (s *Staged) Write(p []byte) (int, error) {
	if most := s.w.meter.limits().MaxFileBytes; s.Bytes+int64(len(p)) > most {
		return 0, tooLarge(most)
	}
	var n int
	err := error(unix.ENOSPC)
	// Like a commit, a large upload stops before it takes the space of others.
	if s.Bytes>>20 == (s.Bytes+int64(len(p)))>>20 || s.w.spare(s.Bytes) {
		n, err = s.file.Write(p)
	}
	s.Bytes += int64(n)
	s.sum.Write(p[:n])
	if diskFull(err) {
		err = problem.New(connect.CodeResourceExhausted, problem.LimitExceeded, "free space on the runner", "the runner's disk is full").Because(err)
	}
	return n, err
}

func tooLarge(most int64) error {
	return problem.Limit("content", fmt.Sprintf("%d bytes a file (limits.upload_bytes)", most), "split the file")
}

// Close removes what was not installed.
func (s *Staged) Close() error {
	err := s.file.Close()
	if rmErr := os.Remove(s.name); rmErr != nil && !errors.Is(rmErr, fs.ErrNotExist) {
		return errors.Join(err, rmErr)
	}
	return err
}

// Install puts the staged content at its path in one rename. The caller holds
// the lane. The path is walked by os.Root, so that no symlink leads outside,
// and the last component is never followed.
func (s *Staged) Install(ctx context.Context, req Write) error {
	p, err := s.w.Check(req)
	if err != nil {
		return err
	}
	got, err := cas.DigestFromBytes(s.sum.Sum(nil))
	if err != nil {
		return err
	}
	if !req.Digest.IsZero() && got != req.Digest {
		e := problem.New(connect.CodeInvalidArgument, problem.DigestMismatch, "send the file again", "content has %s, not %s", got, req.Digest)
		e.Field = "digest"
		return e
	}
	if err := s.w.meter.room(ctx, p, s.Bytes, req.IfExists == IfExistsAppend); err != nil {
		return err
	}
	parent, err := s.w.openParent(p, true, req.Sensitive)
	if err != nil {
		return err
	}
	defer func() { _ = parent.Close() }()
	return s.into(ctx, parent, path.Base(p), req)
}

// into renames the staged file to name in parent.
func (s *Staged) into(ctx context.Context, parent *os.File, name string, req Write) error {
	mode := fs.FileMode(cmp.Or(req.Mode, 0o644))
	dir, rename := int(parent.Fd()), atomicfile.RenameNoReplace
	var old unix.Stat_t
	err := unix.Fstatat(dir, name, &old, unix.AT_SYMLINK_NOFOLLOW)
	growth := s.Bytes
	if req.IfExists != IfExistsAppend {
		growth -= old.Size
	}
	if err := s.w.meter.checkRoom(growth, s.Bytes, s.w.busy()); err != nil {
		return err
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return pathError(err)
	case req.IfExists == IfExistsAppend && old.Mode&unix.S_IFMT == unix.S_IFREG && s.w.busy():
		return s.appendInPlace(dir, name, &old)
	default:
		rename = unix.Renameat
		if err := s.replace(ctx, dir, name, &old, req.IfExists); err != nil {
			return err
		}
		mode = fs.FileMode(old.Mode & 0o777)
	}
	if err := s.finish(mode); err != nil {
		return err
	}
	s.w.markComplete(unix.AT_FDCWD, s.name)
	if err := s.w.checkUnchanged(dir, name, s.edited); err != nil {
		return err
	}
	if err := rename(unix.AT_FDCWD, s.name, dir, name); err != nil {
		return pathError(fmt.Errorf("install %s: %w", name, err))
	}
	if err := parent.Sync(); err != nil {
		return fmt.Errorf("install %s: %w", name, err)
	}
	return nil
}

// replace decides what an existing entry means.
func (s *Staged) replace(ctx context.Context, dir int, name string, old *unix.Stat_t, ifExists string) error {
	if old.Mode&unix.S_IFMT != unix.S_IFREG {
		return notAFile("write to another path, or to the link's target", "%s exists and is not a regular file", Display(name))
	}
	switch ifExists {
	case IfExistsOverwrite:
		return nil
	case IfExistsAppend:
		return s.prepend(ctx, dir, name, old)
	}
	e := problem.New(connect.CodeAlreadyExists, problem.AlreadyExists, "set ifExists to overwrite or append", "%s exists", Display(name))
	e.Field = "path"
	return e
}

// prepend rebuilds the staged file as the old content followed by the new.
func (s *Staged) prepend(ctx context.Context, dir int, name string, old *unix.Stat_t) error {
	in, err := openSame(dir, name, unix.O_RDONLY, old)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	whole, err := s.w.Stage()
	if err != nil {
		return err
	}
	if _, err := s.file.Seek(0, io.SeekStart); err != nil {
		return errors.Join(err, whole.Close())
	}
	for _, part := range []*os.File{in, s.file} {
		if _, err := io.Copy(whole, contextReader{ctx, part}); err != nil {
			return errors.Join(err, whole.Close())
		}
	}
	err = s.Close()
	s.file, s.name = whole.file, whole.name
	return err
}

// openSame opens a regular file without following or waiting for anything, and
// only if it is still the one that was looked at.
func openSame(dir int, name string, flags int, want *unix.Stat_t) (*os.File, error) {
	fd, err := unix.Openat(dir, name, flags|unix.O_NOFOLLOW|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, pathError(err)
	}
	file := os.NewFile(uintptr(fd), name)
	var now unix.Stat_t
	if err := unix.Fstat(fd, &now); err != nil || now.Dev != want.Dev || now.Ino != want.Ino || now.Mode&unix.S_IFMT != unix.S_IFREG {
		_ = file.Close()
		return nil, problem.New(connect.CodeAborted, problem.WorkspaceBusy, "try again", "%s changed meanwhile", Display(name)).Retry()
	}
	return file, nil
}

// finish sets owner, mode and time, and flushes the content. The file may have been staged before
// a command that it waited for, and must be newer than that command's outputs.
func (s *Staged) finish(mode fs.FileMode) error {
	var err error
	if s.w.dir.uid >= 0 {
		err = s.file.Chown(s.w.dir.owner())
	}
	if err := cmp.Or(err, s.file.Chmod(mode), os.Chtimes(s.name, time.Time{}, time.Now()), s.file.Sync()); err != nil {
		return fmt.Errorf("stage write: %w", err)
	}
	return nil
}

type contextReader struct {
	ctx context.Context
	in  io.Reader
}

func (r contextReader) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.in.Read(p)
}

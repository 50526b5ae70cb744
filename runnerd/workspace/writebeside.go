package workspace

import (
	"errors"
	"fmt"
	"io"
	"os"

	"connectrpc.com/connect"
	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/openfile"
	"skerry.internal/proto/problem"
)

// markComplete has the next commit store a file that the daemon wrote, even if it
// is open. A child process holds the daemon's descriptors until it calls exec.
func (w *writer) markComplete(dir int, name string) {
	var st unix.Stat_t
	if unix.Fstatat(dir, name, &st, unix.AT_SYMLINK_NOFOLLOW) != nil {
		return // the write fails too
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.complete == nil {
		w.complete = map[uint64]bool{}
	}
	w.complete[st.Ino] = true
}

// takeComplete returns the inodes that markComplete noted since the last call.
func (w *writer) takeComplete() (inodes map[uint64]bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	inodes, w.complete = w.complete, nil
	return inodes
}

// appendInPlace keeps the inode, to which a running command may also be appending.
func (s *Staged) appendInPlace(dir int, name string, old *unix.Stat_t) error {
	if most := s.w.meter.limits().MaxFileBytes; old.Size+s.Bytes > most {
		return tooLarge(most)
	}
	out, err := openSame(dir, name, unix.O_WRONLY|unix.O_APPEND, old)
	if err != nil {
		return err
	}
	s.w.markComplete(dir, name)
	_, err = io.Copy(out, io.NewSectionReader(s.file, 0, s.Bytes))
	return pathError(errors.Join(err, out.Sync(), out.Close()))
}

// checkUnchanged refuses to replace an edited file if that would discard what a
// running command wrote to it, or is going to.
func (w *writer) checkUnchanged(dir int, name string, read *unix.Stat_t) error {
	if read == nil || !w.busy() {
		return nil
	}
	file, err := openSame(dir, name, unix.O_RDONLY, read)
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }()
	var now unix.Stat_t
	if openfile.Written(int(file.Fd())) || unix.Fstat(int(file.Fd()), &now) != nil || now.Ctim != read.Ctim || now.Size != read.Size {
		return problem.New(connect.CodeAborted, problem.WorkspaceBusy, "edit it when the command has finished with it", "a running command is writing %s", Display(name)).Retry()
	}
	return nil
}

// chmodDir does not follow a symlink that a running command puts in name's place.
func chmodDir(parent *os.File, name string, mode uint32) error {
	fd, err := unix.Openat(int(parent.Fd()), name, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.Chmod(fmt.Sprintf("/proc/self/fd/%d", fd), mode), unix.Close(fd))
}

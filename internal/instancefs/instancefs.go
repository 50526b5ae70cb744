// Package instancefs reads and writes an instance's files. It runs inside the instance, as
// "runnerd-shim files REQUEST", so that no path resolves in the daemon. It imports only the
// standard library and x/sys. Requests must stay compatible, because an instance keeps the
// program that it started with.
package instancefs

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Operations of a Request.
const (
	List   = "list"   // writes a File for the path, and one for each entry
	Read   = "read"   // writes a file's content
	Pack   = "pack"   // writes a directory as a tar archive
	Write  = "write"  // reads a file's content in frames
	Unpack = "unpack" // reads a tar archive in frames
	Reown  = "reown"  // gives a tree to root
)

// Request is one operation on a path.
type Request struct {
	Op     string `json:"op"`
	Path   string `json:"path"`
	Mode   uint32 `json:"mode,omitempty"`
	Offset int64  `json:"offset,omitempty"`
	// Length limits the bytes to read, unless it is 0, or the entries to list. One more entry shows that there are more.
	Length int64  `json:"length,omitempty"`
	After  string `json:"after,omitempty"`
}

// Args returns the arguments of runnerd-shim.
func (r Request) Args() []string {
	b, _ := json.Marshal(r) // it has only strings and numbers
	return []string{"files", string(b)}
}

// Failure is what a failed operation writes to standard error.
type Failure struct {
	Errno   syscall.Errno `json:"errno"`
	Message string        `json:"message"`
}

// File describes a file. Mode is that of stat(2).
type File struct {
	Name, Target   string
	Mode, UID, GID uint32
	Size           int64
	Modified       time.Time
}

// Main performs an encoded Request on the standard streams, and returns the exit status.
func Main(request string) int {
	var r Request
	err := json.Unmarshal([]byte(request), &r)
	if err == nil {
		out := bufio.NewWriterSize(os.Stdout, 64<<10)
		err = errors.Join(r.Do(os.Stdin, out), out.Flush())
	}
	if err == nil {
		return 0
	}
	errno, _ := errors.AsType[syscall.Errno](err)
	_ = json.NewEncoder(os.Stderr).Encode(Failure{errno, err.Error()})
	return 1
}

// Do performs the request.
func (r Request) Do(in io.Reader, out io.Writer) error {
	switch r.Op {
	case List:
		return r.list(out)
	case Read:
		return r.read(out)
	case Pack:
		return pack(r.Path, out)
	case Write:
		return r.write(&frameReader{from: bufio.NewReader(in)})
	case Unpack:
		return unpack(r.Path, &frameReader{from: bufio.NewReader(in)})
	case Reown:
		return ChownTree(r.Path, 0, 0)
	}
	return fmt.Errorf("unknown operation %q", r.Op)
}

func describe(name string, info os.FileInfo) File {
	st := info.Sys().(*syscall.Stat_t)
	return File{Name: name, Mode: st.Mode, UID: st.Uid, GID: st.Gid, Size: st.Size, Modified: info.ModTime()}
}

func (r Request) list(out io.Writer) error {
	info, err := os.Stat(r.Path)
	if err != nil {
		return err
	}
	abs, err := filepath.Abs(r.Path)
	if err != nil {
		return err
	}
	var entries []os.DirEntry
	if info.IsDir() {
		if entries, err = os.ReadDir(r.Path); err != nil {
			return err
		}
	}
	entries = slices.DeleteFunc(entries, func(e os.DirEntry) bool { return e.Name() <= r.After })
	files := json.NewEncoder(out)
	err = files.Encode(describe(abs, info))
	for i, listed := 0, int64(0); err == nil && i < len(entries) && listed <= r.Length; i++ {
		if info, gone := entries[i].Info(); gone == nil {
			f := describe(info.Name(), info)
			f.Target, _ = os.Readlink(r.Path + "/" + f.Name)
			err = files.Encode(f)
			listed++
		}
	}
	return err
}

// openRegular does not block on a FIFO.
func openRegular(name string) (*os.File, error) {
	f, err := os.OpenFile(name, os.O_RDONLY|unix.O_NONBLOCK|unix.O_NOCTTY, 0)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	switch {
	case err != nil:
	case info.IsDir():
		err = &os.PathError{Op: "read", Path: name, Err: syscall.EISDIR}
	case !info.Mode().IsRegular():
		err = fmt.Errorf("%s is not a regular file", name)
	default:
		return f, nil
	}
	return nil, errors.Join(err, f.Close())
}

func (r Request) read(out io.Writer) error {
	f, err := openRegular(r.Path)
	if err != nil {
		return err
	}
	defer f.Close()
	if r.Offset > 0 {
		if _, err := f.Seek(r.Offset, io.SeekStart); err != nil {
			return err
		}
	}
	var from io.Reader = f
	if r.Length > 0 {
		from = io.LimitReader(f, r.Length)
	}
	_, err = io.Copy(out, from)
	return err
}

// ChownTree gives dir and what is below it to a user. It follows no link, and leaves alone what
// has that owner, whose status would otherwise change.
func ChownTree(dir string, uid, gid int) error { return chownAt(unix.AT_FDCWD, dir, uid, gid) }

func chownAt(parent int, name string, uid, gid int) error {
	var st unix.Stat_t
	fd, err := -1, unix.Fstatat(parent, name, &st, unix.AT_SYMLINK_NOFOLLOW)
	if err == nil && (int(st.Uid) != uid || int(st.Gid) != gid) {
		err = unix.Fchownat(parent, name, uid, gid, unix.AT_SYMLINK_NOFOLLOW)
	}
	if err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR {
		fd, err = unix.Openat(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	}
	if errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP) {
		return nil
	}
	if fd < 0 {
		return err
	}
	dir := os.NewFile(uintptr(fd), name)
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	for i := 0; err == nil && i < len(names); i++ {
		err = chownAt(fd, names[i], uid, gid)
	}
	return err
}

package imagefiles

import (
	"maps"
	"math"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/ondemand"
)

const (
	forever   = 10 * 365 * 24 * time.Hour
	blockSize = 4096
	maxName   = 255
)

// fileSystem implements fuse.RawFileSystem. A node's number is its ID, so it keeps no state for the kernel.
type fileSystem struct {
	fuse.RawFileSystem

	tree    *tree
	content *content
	// kernel has its capabilities.
	kernel uint64
	// slow gets a value whenever a read continues to wait.
	slow  chan struct{}
	reads burst
}

// Init implements fuse.RawFileSystem.
func (f *fileSystem) Init(s *fuse.Server) { f.kernel = s.KernelSettings().Flags64() }

// inode spreads the numbers. An overlay adds 2^62, and they must still differ as JavaScript's numbers.
func (f *fileSystem) inode(id ondemand.ID) uint64 {
	if f.tree.spec.Flat != nil {
		return uint64(id)
	}
	return uint64(id) << 11
}

func (f *fileSystem) stat(id ondemand.ID) fuse.Attr {
	a, made := f.tree.attributes(id), f.tree.made
	out := fuse.Attr{Ino: f.inode(id), Mode: a.Mode, Nlink: a.Links, Owner: fuse.Owner{Uid: a.UID, Gid: a.GID}, Blksize: blockSize}
	out.Size = uint64(f.tree.index.Files.At(a.File).Size)
	if a.Is(unix.S_IFDIR) {
		out.Size = blockSize
	}
	out.Blocks = (out.Size + blockSize - 1) / blockSize * (blockSize / 512)
	out.Size += uint64(len(a.Target))
	out.SetTimes(&made, &made, &made)
	if !a.Implied {
		out.Mtime, out.Mtimensec = uint64(a.Seconds), a.Nanoseconds
	}
	return out
}

// Lookup implements fuse.RawFileSystem. The kernel also caches that a name is absent.
func (f *fileSystem) Lookup(_ <-chan struct{}, in *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	if len(name) > maxName {
		return fuse.Status(unix.ENAMETOOLONG)
	}
	out.SetEntryTimeout(forever)
	if id := f.tree.lookup(ondemand.ID(in.NodeId), name); id != 0 {
		out.NodeId, out.Attr = uint64(id), f.stat(id)
		out.SetAttrTimeout(forever)
	}
	return fuse.OK
}

// GetAttr implements fuse.RawFileSystem.
func (f *fileSystem) GetAttr(_ <-chan struct{}, in *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	out.Attr = f.stat(ondemand.ID(in.NodeId))
	out.SetTimeout(forever)
	return fuse.OK
}

// Readlink implements fuse.RawFileSystem.
func (f *fileSystem) Readlink(_ <-chan struct{}, in *fuse.InHeader) ([]byte, fuse.Status) {
	return []byte(f.tree.attributes(ondemand.ID(in.NodeId)).Target), fuse.OK
}

// GetXAttr implements fuse.RawFileSystem.
func (f *fileSystem) GetXAttr(_ <-chan struct{}, in *fuse.InHeader, name string, to []byte) (uint32, fuse.Status) {
	value, ok := f.tree.attributes(ondemand.ID(in.NodeId)).Xattrs[name]
	if !ok {
		return 0, fuse.ENODATA
	}
	return fill(to, value)
}

// ListXAttr implements fuse.RawFileSystem.
func (f *fileSystem) ListXAttr(_ <-chan struct{}, in *fuse.InHeader, to []byte) (uint32, fuse.Status) {
	var names strings.Builder
	for _, name := range slices.Sorted(maps.Keys(f.tree.attributes(ondemand.ID(in.NodeId)).Xattrs)) {
		names.WriteString(name + "\x00")
	}
	return fill(to, names.String())
}

func fill(to []byte, value string) (uint32, fuse.Status) {
	if len(value) > len(to) {
		return uint32(len(value)), fuse.ERANGE
	}
	return uint32(copy(to, value)), fuse.OK
}

// Open implements fuse.RawFileSystem. After ENOSYS, the kernel opens files by itself and keeps their pages.
func (*fileSystem) Open(<-chan struct{}, *fuse.OpenIn, *fuse.OpenOut) fuse.Status { return fuse.ENOSYS }

// Flush implements fuse.RawFileSystem. After ENOSYS, a close no longer waits for the server.
func (*fileSystem) Flush(<-chan struct{}, *fuse.FlushIn) fuse.Status { return fuse.ENOSYS }

// OpenDir is Open for a directory, since Linux 5.1.
func (f *fileSystem) OpenDir(<-chan struct{}, *fuse.OpenIn, *fuse.OpenOut) fuse.Status {
	if f.kernel&fuse.CAP_NO_OPENDIR_SUPPORT != 0 {
		return fuse.ENOSYS
	}
	return fuse.OK
}

// Ioctl implements fuse.RawFileSystem. An overlay asks for a file's flags before it copies the file, and so does lsattr.
func (*fileSystem) Ioctl(_ <-chan struct{}, in *fuse.IoctlIn, _ []byte, _ *fuse.IoctlOut, to []byte) fuse.Status {
	const getAttributes = 0x801c581f // FS_IOC_FSGETXATTR
	if in.Cmd != unix.FS_IOC_GETFLAGS && in.Cmd != getAttributes {
		return fuse.Status(unix.ENOTTY)
	}
	clear(to)
	return fuse.OK
}

// StatFs implements fuse.RawFileSystem.
func (*fileSystem) StatFs(_ <-chan struct{}, _ *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	var disk syscall.Statfs_t
	_ = syscall.Fstatfs(ondemand.IndexFD, &disk) // the sizes then stay 0
	out.FromStatfsT(&disk)
	out.NameLen = maxName
	return fuse.OK
}

// ReadDir implements fuse.RawFileSystem.
func (f *fileSystem) ReadDir(_ <-chan struct{}, in *fuse.ReadIn, out *fuse.DirEntryList) fuse.Status {
	dir := ondemand.ID(in.NodeId)
	dots := []entry{{".", dir}, {"..", f.tree.parent(dir)}}
	for i := int(min(in.Offset, math.MaxInt32)); ; i++ {
		e := f.tree.child(dir, i-len(dots))
		if i < len(dots) {
			e = dots[i]
		}
		if e.id == 0 || !out.AddDirEntry(fuse.DirEntry{Name: e.name, Mode: f.tree.kind(e.id), Ino: f.inode(e.id)}) {
			return fuse.OK
		}
	}
}

// Read implements fuse.RawFileSystem.
func (f *fileSystem) Read(interrupted <-chan struct{}, in *fuse.ReadIn, to []byte) (fuse.ReadResult, fuse.Status) {
	id := ondemand.ID(in.NodeId)
	size := uint64(f.tree.index.Files.At(f.tree.attributes(id).File).Size)
	if in.Offset >= size || in.Size == 0 {
		return fuse.ReadResultData(nil), fuse.OK
	}
	f.reads.begin()
	defer f.reads.end()
	to = to[:min(uint64(in.Size), size-in.Offset)]
	giveUp := func() bool {
		select {
		case f.slow <- struct{}{}:
		default:
		}
		// A flat image can have been mounted in another PID namespace. Its supervisor kills the server instead.
		return f.tree.spec.Flat == nil && f.abandoned(interrupted, in.Pid)
	}
	if err := f.content.read(to, id, int64(in.Offset), giveUp); err != nil {
		return nil, fuse.EIO
	}
	return fuse.ReadResultData(to), fuse.OK
}

// abandoned reports whether the thread that waits for a request is being killed, which needs a response.
// Any other signal interrupts a request too, but an error would then reach the program, or become its SIGBUS.
func (f *fileSystem) abandoned(interrupted <-chan struct{}, thread uint32) bool {
	select {
	case <-interrupted:
	default:
		return false
	}
	return f.content.supervisor.IsBeingKilled(thread)
}

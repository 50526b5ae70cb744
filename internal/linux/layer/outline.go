package layer

import (
	"archive/tar"
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/ondemand"
)

// ErrNeedsUnpacking means that only Unpack can tell what a layer's files are, or whether it is valid.
var ErrNeedsUnpacking = errors.New("it must be unpacked first")

// Within these limits, all usual file systems store an entry unchanged.
const maxName, maxTarget, maxXattrBytes, maxLinks = 255, 1023, 2000, 32000

// maxPath leaves space for the name of a marker. maxBytes keeps the sum of an image's layers from overflowing.
const maxPath, maxBytes = unix.PathMax - len(opaqueMarker) - 2, 1 << 50

// loaders32 run programs that can fail on the 64-bit inode numbers of an overlay of two file systems.
var loaders32 = []string{"ld-linux.so.2", "ld-linux.so.3", "ld-linux-armhf.so.3", "ld-musl-i386.so.1", "ld-musl-armhf.so.1"}

// Outline is the metadata that Unpack would write for a layer. A whiteout is a character device.
type Outline struct {
	selector

	root   *ondemand.Node
	opaque map[*ondemand.Node]bool
	layer  uint32
	// budget is the memory that is left.
	budget *atomic.Int64
	// Size is that of the result of Unpack.
	Size Size
}

// ReadOutline is UnpackStream in memory, for an archive whose files are all sent as numbers. layer
// becomes Attributes.Layer. It takes the bytes that it needs from budget, which layers can share.
func ReadOutline(layer int, budget *atomic.Int64, write func(Stream) error) (*Outline, error) {
	out, in := io.Pipe()
	written := make(chan error, 1)
	go func() {
		written <- sendStream(in, write)
		_ = in.Close()
	}()
	o := &Outline{selector: newSelector(), root: impliedDir(), opaque: map[*ondemand.Node]bool{}, layer: uint32(layer), budget: budget}
	err := o.read(&frames{in: bufio.NewReaderSize(out, bufferSize)})
	_ = out.Close()
	if writeErr := <-written; writeErr != nil && !errors.Is(writeErr, io.ErrClosedPipe) {
		return nil, writeErr
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNeedsUnpacking, err)
	}
	return o, nil
}

func impliedDir() *ondemand.Node {
	return &ondemand.Node{Attributes: ondemand.Attributes{Mode: unix.S_IFDIR | 0o755, Implied: true}, Children: map[string]*ondemand.Node{}}
}

func (o *Outline) read(stream *frames) error {
	for archive := tar.NewReader(stream); ; {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return o.finish()
		} else if err != nil {
			return err
		}
		file, err := stream.pooled(h)
		if err == nil {
			err = o.entry(h, uint32(file))
		}
		if err != nil {
			return at(h.Name, err)
		}
	}
}

// count adds an entry that keeps some text.
func (o *Outline) count(text int) error {
	const nodeBytes = 200
	o.Size.Inodes++
	if o.budget.Add(-int64(nodeBytes+text)) < 0 || o.deferred > maxDeferred {
		return errors.New("the image has too many files")
	}
	return nil
}

func (o *Outline) entry(h *tar.Header, file uint32) error {
	name, err := entryPath(h.Name)
	if err != nil {
		return err
	}
	if len(name) > maxPath || h.Size > maxBytes-o.Size.Bytes {
		return errors.New("its path is very long, or the layer is very large")
	}
	if h.Typeflag == tar.TypeDir {
		o.deferred += len(name)
	}
	text := len(h.Name) + len(h.Linkname)
	for key, value := range h.PAXRecords {
		text += len(key) + len(value)
	}
	if h.Size > 0 && file == 0 && h.Typeflag != tar.TypeLink && h.Typeflag != tar.TypeDir {
		return errors.New("it is a sparse file")
	}
	o.Size.Bytes += max(h.Size, 0)
	if err := o.count(text); err != nil || !o.take(name, h) {
		return err
	}
	dir, base, err := o.parent(name)
	if err != nil {
		return err
	}
	if slices.Contains(loaders32, base) {
		return errors.New("it runs 32-bit programs")
	}
	return o.replace(dir, base, h, file)
}

// replace gives a name in a directory the entry h.
func (o *Outline) replace(dir *ondemand.Node, base string, h *tar.Header, file uint32) error {
	switch old := dir.Children[base]; {
	case old == nil:
	case !old.Is(unix.S_IFDIR):
		old.Links--
		delete(dir.Children, base)
	case h.Typeflag == tar.TypeDir:
		return describe(old, unix.S_IFDIR, h)
	default:
		return errors.New("it replaces a directory of the same layer")
	}
	n, err := o.create(h, file)
	if err == nil {
		n.Links++
		dir.Children[base] = n
	}
	return err
}

// parent returns the directory of an absolute name, and creates those that the archive does not list.
func (o *Outline) parent(name string) (dir *ondemand.Node, base string, _ error) {
	dir = o.root
	for rest := name[1:]; ; dir = dir.Children[base] {
		var more bool
		base, rest, more = strings.Cut(rest, "/")
		switch {
		case !dir.Is(unix.S_IFDIR):
			return nil, "", errors.New("its path leads through a link or a file of the same layer")
		case len(base) > maxName:
			return nil, "", unix.ENAMETOOLONG
		case !more:
			return dir, base, nil
		case dir.Children[base] == nil:
			dir.Children[base] = impliedDir()
			o.deferred += len(name) - len(rest)
			if err := o.count(0); err != nil {
				return nil, "", err
			}
		}
	}
}

func (o *Outline) create(h *tar.Header, file uint32) (*ondemand.Node, error) {
	n := &ondemand.Node{Attributes: ondemand.Attributes{File: file, Layer: o.layer}}
	switch h.Typeflag {
	case tar.TypeDir:
		n.Children = map[string]*ondemand.Node{}
		return n, describe(n, unix.S_IFDIR, h)
	case tar.TypeReg:
		return n, describe(n, unix.S_IFREG, h)
	case tar.TypeFifo:
		return n, describe(n, unix.S_IFIFO, h)
	case tar.TypeSymlink:
		if h.Linkname == "" || len(h.Linkname) > maxTarget {
			return nil, errors.New("the link's target is empty or very long")
		}
		n.Target = h.Linkname
		return n, describe(n, unix.S_IFLNK, h)
	case tar.TypeLink:
		return o.linked(h.Linkname)
	}
	return nil, fmt.Errorf("it has the entry type %q", h.Typeflag)
}

func (o *Outline) linked(name string) (*ondemand.Node, error) {
	name, err := entryPath(name)
	if err != nil {
		return nil, err
	}
	dir, base, err := o.parent(name)
	if err != nil {
		return nil, err
	}
	if n := dir.Children[base]; n != nil && !n.Is(unix.S_IFDIR) && n.Links < maxLinks {
		return n, nil
	}
	return nil, errors.New("it is a hard link to no file of the same layer, or to one with very many")
}

// describe is owners.apply and owners.special for a node.
func describe(n *ondemand.Node, kind uint32, h *tar.Header) error {
	a := attributesOf(h)
	if a.mtime.Sec <= math.MinInt32 || a.mtime.Sec >= math.MaxInt32 {
		return errors.New("file systems differ in how they store its time")
	}
	n.UID, n.GID = storedID(a.uid), storedID(a.gid)
	n.Seconds, n.Nanoseconds, n.Implied = int32(a.mtime.Sec), uint32(a.mtime.Nsec), false
	switch kind {
	case unix.S_IFLNK:
		n.Mode = kind | 0o777
	case unix.S_IFIFO:
		n.Mode = kind | a.mode&0o777
	default:
		n.Mode = kind | a.mode
		return addXattrs(n, a.xattrs)
	}
	return nil
}

func storedID(id int) uint32 {
	if id < 0 || id > math.MaxUint32 {
		return nobody
	}
	return uint32(id)
}

func addXattrs(n *ondemand.Node, xattrs map[string]string) error {
	for name, value := range xattrs {
		ok := keptXattr(name)
		if name == capabilityAttr {
			value, ok = capability(value, 0)
		}
		if !ok {
			continue
		}
		if n.Xattrs == nil {
			n.Xattrs = map[string]string{}
		}
		n.Xattrs[name] = value
	}
	const overhead = 24
	size := 0
	for name, value := range n.Xattrs {
		size += overhead + len(name) + len(value)
		unknownFlags := name == capabilityAttr && (value[0] > 1 || value[1:3] != "\x00\x00")
		if size > maxXattrBytes || len(name) > maxName || name == "user." || unknownFlags {
			return errors.New("its extended attributes are large or malformed")
		}
	}
	return nil
}

// finish is unpacker.finish.
func (o *Outline) finish() error {
	for _, name := range o.whiteouts {
		dir, base, err := o.parent(name)
		if err != nil {
			return at(name, err)
		}
		target := strings.TrimPrefix(base, whiteoutPrefix)
		switch hidden := dir.Children[target]; {
		case base == opaqueMarker:
			o.opaque[dir] = true
		case hidden != nil:
			o.opaque[hidden] = true
		case !strings.HasPrefix(target, whiteoutPrefix):
			dir.Children[target] = &ondemand.Node{Attributes: ondemand.Attributes{Mode: unix.S_IFCHR}}
		}
	}
	unlink(o.root, reserved[1:])
	return nil
}

// unlink removes a name with all below it.
func unlink(dir *ondemand.Node, name string) {
	if n := dir.Children[name]; n != nil {
		for child := range n.Children {
			unlink(n, child)
		}
		n.Links--
		delete(dir.Children, name)
	}
}

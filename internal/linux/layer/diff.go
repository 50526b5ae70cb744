package layer

import (
	"archive/tar"
	"bufio"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// differ compares a root with its image. It lists each deletion and never marks a
// directory opaque, so the layer means the same to every method.
type differ struct {
	owners owners
	out    *tar.Writer
	buf    []byte
	lower  view
	// origins is set for a copy.
	origins *origins
	links   links
	// pending has the unchanged directories above the current entry that are not written yet.
	pending []*tar.Header
}

// openDiffer confines the helper, and also returns the merged root.
func (j job) openDiffer() (d differ, current view, err error) {
	r := j.Root
	d.owners = j.Owners
	if d.lower, err = openLower(r.Lower); err != nil {
		return d, nil, err
	}
	if current, err = r.openUpper(); err != nil {
		return d, nil, err
	}
	if r.Method == Copy {
		d.origins = r.readOrigins()
	} else {
		current = append(current, d.lower...)
	}
	return d, current, confine(r.upper())
}

func (j job) diff() error {
	if j.Root.OnDemand != nil {
		stop, err := j.Root.serveImage()
		if err != nil {
			return err
		}
		defer stop()
	}
	d, current, err := j.openDiffer()
	if err != nil {
		return err
	}
	out := bufio.NewWriterSize(os.Stdout, 32<<10) // small, so that the reader can unpack meanwhile
	d.out, d.buf, d.links = tar.NewWriter(out), make([]byte, bufferSize), links{}
	if err := d.compare("", current, d.lower[j.Squash:]); err != nil {
		return err
	}
	return errors.Join(d.out.Close(), out.Flush())
}

// compare writes the changes in one directory. prefix is "" or ends with a slash.
func (d *differ) compare(prefix string, current, base view) error {
	now, err := current.entries()
	if err != nil {
		return at(prefix, err)
	}
	before, err := base.entries()
	if err != nil {
		return at(prefix, err)
	}
	for _, name := range slices.Sorted(maps.Keys(before)) {
		if _, ok := now[name]; !ok {
			if err := d.write(&tar.Header{Typeflag: tar.TypeReg, Name: prefix + whiteoutPrefix + name, Mode: 0o600}); err != nil {
				return err
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(now)) {
		e := now[name]
		old, existed := before[name]
		same := existed && d.same(e, old)
		switch {
		case len(prefix)+len(name) >= unix.PathMax-len(opaqueMarker):
			err = at(prefix, unix.ENAMETOOLONG)
		case e.kind.IsDir() && (!same || d.origins != nil):
			err = d.directory(prefix+name+"/", e, same, current, base)
		case !same:
			err = at(prefix+name, d.file(prefix+name, e, current))
		}
		// A running instance may delete a file meanwhile.
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

func (d *differ) same(e, old entry) bool {
	if d.origins != nil {
		return d.origins.same(e, old)
	}
	return e.in.source == old.in.source && e.in.path == old.in.path
}

func (d *differ) directory(name string, e entry, same bool, current, base view) error {
	n, err := e.open(d.owners)
	if err != nil {
		return at(name, err)
	}
	n.close()
	if h := header(name, tar.TypeDir, n); same {
		d.pending = append(d.pending, h)
		defer func() { d.pending = d.pending[:max(len(d.pending)-1, 0)] }()
	} else if err := d.write(h); err != nil {
		return err
	}
	if current, err = current.child(e.name, d.lower); err != nil {
		return at(name, err)
	}
	defer current.close()
	if base, err = base.child(e.name, nil); err != nil {
		return at(name, err)
	}
	defer base.close()
	return d.compare(name, current, base)
}

func (d *differ) file(name string, e entry, dir view) error {
	n, err := e.open(d.owners)
	if err != nil {
		return err
	}
	defer func() { n.close() }()
	h := header(name, tar.TypeReg, n)
	switch earlier := d.links.first(&n.stat, name); {
	case earlier != "":
		h.Typeflag, h.Linkname = tar.TypeLink, earlier
	case n.target != "":
		h.Typeflag, h.Linkname = tar.TypeSymlink, n.target
	case n.stat.Mode&unix.S_IFMT != unix.S_IFREG || n.content == nil:
		h.Typeflag = tar.TypeFifo
	default:
		h.Size = n.stat.Size
	}
	if err := d.write(h); err != nil || h.Size == 0 {
		return err
	}
	if err := n.followMetacopy(e, dir, d.lower); err != nil {
		return err
	}
	written, err := io.CopyBuffer(d.out, io.LimitReader(n.content, h.Size), d.buf)
	if err == nil && written < h.Size {
		return errors.New("the file shrank while it was read")
	}
	return err
}

func header(name string, kind byte, n node) *tar.Header {
	h := &tar.Header{
		Format: tar.FormatPAX, Typeflag: kind, Name: name, Mode: int64(n.mode), Uid: n.uid, Gid: n.gid,
		ModTime: time.Unix(n.mtime.Unix()), PAXRecords: map[string]string{},
	}
	for key, value := range n.xattrs {
		h.PAXRecords[paxAttrPrefix+key] = value
	}
	return h
}

func (d *differ) write(h *tar.Header) error {
	for _, h := range append(d.pending, h) {
		if err := d.out.WriteHeader(h); err != nil {
			return err
		}
	}
	d.pending = nil
	return nil
}

package layer

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// The kinds of Change.
const (
	Added    = "added"
	Modified = "modified"
	Deleted  = "deleted"
)

// Change is a difference between a root and its image. Its path is absolute.
type Change struct{ Kind, Path string }

// A start writes or mounts startFiles, and can create startDirs for those and for links to Skerry's programs.
var (
	startFiles = []string{"/.dockerenv", "/dev", "/proc", "/sys", "/etc/hostname", "/etc/hosts", "/etc/mtab", "/etc/resolv.conf",
		"/etc/apt/apt.conf.d/00skerry", "/etc/profile.d/skerry.sh", "/etc/sudoers.d/skerry"}
	startDirs = []string{"/tmp", "/etc", "/etc/apt", "/etc/apt/apt.conf.d", "/etc/profile.d", "/etc/sudoers.d", "/usr", "/usr/local", "/usr/local/bin", "/usr/local/sbin"}
)

// isStartLink reports whether an entry of a directory is such a link.
func isStartLink(e entry) bool {
	if e.kind != fs.ModeSymlink || !strings.HasPrefix(e.in.path, "/usr/local/") {
		return false
	}
	n, err := e.open(owners{})
	return err == nil && strings.HasPrefix(n.target, reserved+"/")
}

// Changes compares the root with Lower below its top n directories. As in Docker, it ignores the times
// of directories, lists the directories above each change, and leaves out what a start changes.
func (r Root) Changes(ctx context.Context, n int, visit func(Change) error) error {
	if r.OnDemand != nil {
		return ErrNeedsUnpacking
	}
	_, err := job{Op: opChanges, Root: r, Squash: n}.run(ctx, nil, &changeDecoder{visit: visit})
	return err
}

// changeDecoder reads the helper's records. Each is a kind, a space, a path and a NUL.
type changeDecoder struct {
	visit func(Change) error
	rest  string
}

func (d *changeDecoder) Write(data []byte) (int, error) {
	d.rest += string(data)
	for {
		record, rest, complete := strings.Cut(d.rest, "\x00")
		if !complete {
			return len(data), nil
		}
		d.rest = rest
		kind, name, _ := strings.Cut(record, " ")
		if err := d.visit(Change{kind, name}); err != nil {
			return 0, err
		}
	}
}

// changeLister writes those records.
type changeLister struct {
	files differ
	out   *bufio.Writer
	// pending has the directories above the current entry that are listed only if something in them is.
	pending []Change
}

func (j job) changes() error {
	files, current, err := j.openDiffer()
	if err != nil {
		return err
	}
	l := changeLister{files: files, out: bufio.NewWriter(os.Stdout)}
	if err := l.compare("", current, files.lower[j.Squash:]); err != nil {
		return err
	}
	return l.out.Flush()
}

func (l *changeLister) compare(dir string, current, base view) error {
	if len(dir) >= unix.PathMax {
		return at(dir, unix.ENAMETOOLONG)
	}
	now, err := current.entries()
	if err != nil {
		return at(dir, err)
	}
	before, err := base.entries()
	if err != nil {
		return at(dir, err)
	}
	all := maps.Clone(before)
	maps.Copy(all, now)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		err := l.entry(dir+"/"+name, now[name], before[name], current, base)
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a running instance may delete a file meanwhile
			return err
		}
	}
	return nil
}

// entry takes the zero value for a file that does not exist.
func (l *changeLister) entry(name string, e, old entry, current, base view) (err error) {
	change, differs := Change{Modified, name}, true
	switch {
	case slices.Contains(startFiles, name), old.name == "" && isStartLink(e), e.name == "" && isStartLink(old):
		return nil
	case e.name == "":
		change.Kind = Deleted
	case old.name == "":
		change.Kind = Added
		differs = !e.kind.IsDir() || !slices.Contains(startDirs, name)
	case l.files.same(e, old) && (l.files.origins == nil || !e.kind.IsDir()):
		return nil
	default:
		if differs, err = l.differs(e, old, current); err != nil {
			return at(name, err)
		}
	}
	l.pending = append(l.pending, change)
	defer func() { l.pending = l.pending[:max(len(l.pending)-1, 0)] }()
	if differs {
		l.writePending()
	}
	if !e.kind.IsDir() {
		return nil
	}
	if current, err = current.child(e.name, l.files.lower); err != nil {
		return at(name, err)
	}
	defer current.close()
	if base, err = base.child(e.name, nil); err != nil {
		return at(name, err)
	}
	defer base.close()
	return l.compare(name, current, base)
}

func (l *changeLister) differs(e, old entry, dir view) (bool, error) {
	a, err := e.open(l.files.owners)
	if err != nil {
		return false, err
	}
	defer func() { a.close() }()
	b, err := old.open(l.files.owners)
	if err != nil {
		return false, err
	}
	defer b.close()
	if a.stat.Mode != b.stat.Mode || a.uid != b.uid || a.gid != b.gid || !maps.Equal(a.xattrs, b.xattrs) {
		return true, nil
	}
	switch {
	case e.kind.IsDir():
		return false, nil
	case a.mtime != b.mtime || a.stat.Size != b.stat.Size:
		return true, nil
	case !e.kind.IsRegular():
		return a.target != b.target, nil
	}
	if err := a.followMetacopy(e, dir, l.files.lower); err != nil {
		return false, err
	}
	return contentDiffers(a.content, b.content)
}

func contentDiffers(a, b io.Reader) (bool, error) {
	for {
		x, errA := io.ReadAll(io.LimitReader(a, bufferSize))
		y, errB := io.ReadAll(io.LimitReader(b, bufferSize))
		differs, err := !bytes.Equal(x, y), errors.Join(errA, errB)
		if differs || err != nil || len(x) == 0 {
			return differs, err
		}
	}
}

func (l *changeLister) writePending() {
	for _, c := range l.pending {
		_, _ = l.out.WriteString(c.Kind + " " + c.Path + "\x00") // Flush reports a failure
	}
	l.pending = nil
}

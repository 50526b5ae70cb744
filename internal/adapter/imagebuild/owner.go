package imagebuild

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"path"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"
)

type owner struct{ uid, gid int }

// addDirectory adds a directory with its parents. Unpacking leaves existing ones unchanged.
func (o owner) addDirectory(w *tar.Writer, dir string, mode int64) error {
	if dir == "/" {
		return nil
	}
	if err := o.addDirectory(w, path.Dir(dir), mode); err != nil {
		return err
	}
	return w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: dir, Mode: mode, Uid: o.uid, Gid: o.gid, ModTime: time.Now().Truncate(time.Second)})
}

var errUnknownName = errors.New("create it in an earlier step, or use a number")

// owner resolves USER or USER:GROUP. Without a group, a name has its primary group, and a
// number the group of that number. lenient ignores an unknown name, as BuildKit does.
func (m machine) owner(ctx context.Context, spec string, lenient bool) (o owner, err error) {
	tolerate := func(err error) error {
		if !lenient || !errors.Is(err, errUnknownName) {
			return err
		}
		m.report(fmt.Sprintf("warning: an owner is ignored, because %v", err))
		return nil
	}
	user, group, _ := strings.Cut(spec, ":")
	o.uid, o.gid, err = m.lookUp(ctx, "/etc/passwd", cmp.Or(user, "0"))
	if err := tolerate(err); err != nil {
		return o, err
	}
	if group != "" {
		if gid, _, err := m.lookUp(ctx, "/etc/group", group); err == nil {
			o.gid = gid
		} else if err := tolerate(err); err != nil {
			return o, err
		}
	}
	return o, nil
}

// lookUp returns the third and fourth field of a name's entry.
func (m machine) lookUp(ctx context.Context, file, name string) (id, group int, _ error) {
	if n, err := strconv.ParseUint(name, 10, 32); err == nil || name == "root" {
		return int(n), int(n), m.checkID(ctx, n)
	}
	fields, err := m.entry(ctx, file, name)
	if fields == nil {
		return 0, 0, cmp.Or(err, fmt.Errorf("%q is not in the image's %s; %w", name, file, errUnknownName))
	}
	group, _ = strconv.Atoi(fields[3]) // in /etc/group, these are members
	id, err = strconv.Atoi(fields[2])
	return id, group, err
}

// checkID refuses a large id that the machine lacks, because its files would stay root's.
func (m machine) checkID(ctx context.Context, id uint64) error {
	if id <= math.MaxUint16 {
		return nil
	}
	ranges, err := m.table(ctx, "/proc/self/uid_map")
	for line := range strings.Lines(ranges) {
		var first, outside, count uint64
		if _, err := fmt.Sscan(line, &first, &outside, &count); err == nil && first <= id && id < first+count {
			return nil
		}
	}
	return cmp.Or(err, fmt.Errorf("the id %d is outside the runner's range; use one up to 65535", id))
}

// entry returns the fields of a name's or an id's line in /etc/passwd or /etc/group, or nil.
func (m machine) entry(ctx context.Context, file, name string) ([]string, error) {
	table, err := m.table(ctx, file)
	for line := range strings.Lines(table) {
		if fields := strings.Split(line, ":"); err == nil && len(fields) > 3 && (fields[0] == name || fields[2] == name) {
			return fields, nil
		}
	}
	return nil, err
}

// table returns the text of a file, or "" if it is missing.
func (m machine) table(ctx context.Context, file string) (string, error) {
	content, err := m.Open(ctx, file, false)
	if connect.CodeOf(err) == connect.CodeNotFound {
		return "", nil
	} else if err != nil {
		return "", err
	}
	defer func() { _ = content.Close() }()
	text, err := io.ReadAll(io.LimitReader(content, 16<<20))
	return string(text), err
}

package files

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path"
	"slices"
	"strings"
	"unicode/utf8"

	"skerry.internal/internal/adapter/imagebuild"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// pull continues after a name that fails, and returns the first error. Deletions come last, so
// that a failure does not lose a renamed file.
func (t transfer) pull(ctx context.Context) error {
	now, err := t.list(ctx)
	if err != nil {
		return err
	}
	if now["."].Type != t.Records["."].Container.Type { // Docker would not let it go
		t.warnf("the container removed %s itself; the client's files stay, and are copied again", t.Target)
		t.Instance, t.unsaved = "", true
		return nil
	}
	changed, gone := now.compare(t.Records, func(r record) stamp { return r.Container })
	files := tree{}
	for _, name := range changed {
		if t.Records[name].Container.Type == tar.TypeDir && now[name].Type != tar.TypeDir {
			err = errors.Join(err, t.removeFromClient(gone, name+"/"))
		}
		if now[name].Type == tar.TypeReg {
			files[name] = now[name]
		} else if name != "." {
			failed := t.commit(name, "", record{Client: now[name], Container: now[name]})
			err = cmp.Or(err, failed)
		}
	}
	if err := errors.Join(err, t.fetch(ctx, files, now)); err != nil {
		return err
	}
	return t.removeFromClient(gone, "")
}

func (t transfer) list(ctx context.Context) (tree, error) {
	list, err := t.container.Walk(ctx, t.Target, math.MaxInt32, maxListing)
	if missing(err) {
		return tree{}, nil
	} else if err != nil {
		return nil, err
	}
	stampOf := func(f *skerryv1.InstanceFile) stamp {
		return newStamp(tarTypes[f.Type], fs.FileMode(f.Mode), int64(min(f.Size, maxBytes+1)), f.Modified.AsTime(), f.Target)
	}
	now := tree{".": stampOf(list.File)}
	for _, f := range list.Entries {
		switch err := checkName(f.Name); {
		case err != nil:
			return nil, err
		case t.hidden(f.Name) || now[path.Dir(f.Name)].Type != tar.TypeDir:
		case tarTypes[f.Type] == 0 || strings.ContainsRune(f.Name+f.Target, utf8.RuneError) && t.Records[f.Name] == record{}:
			t.warnf(notCopied)
		default:
			now[f.Name] = stampOf(f)
		}
	}
	if list.Truncated || len(now) > maxEntries || now.bytes() > maxBytes {
		return nil, errTooLarge
	}
	return now, nil
}

// fetch reads the whole bind as one archive if that is cheaper than a call for each file.
func (t transfer) fetch(ctx context.Context, files, all tree) (first error) {
	const bytesPerCall, entriesPerCall = 1 << 20, 50
	limit := &io.LimitedReader{N: maxBytes + 1}
	if int64(len(files)) > 2+(all.bytes()-files.bytes())/bytesPerCall+int64(len(all)/entriesPerCall) {
		if archive, err := t.container.Open(ctx, t.Target, true); err == nil {
			// After a failure, such as a file that shrank, the rest is fetched below.
			_ = imagebuild.WalkArchive(io.LimitReader(archive, maxBytes), func(h *tar.Header, content io.Reader) error {
				if want, ok := files[h.Name]; ok && h.Typeflag == tar.TypeReg && t.receive(h.Name, want, content, limit) == nil {
					delete(files, h.Name)
				}
				return nil
			})
			_ = archive.Close()
		}
	}
	for name, want := range files {
		content, err := t.container.Open(ctx, path.Join(t.Target, name), false)
		if missing(err) { // removed meanwhile
			continue
		} else if err != nil {
			return err
		}
		err = t.receive(name, want, content, limit)
		first = cmp.Or(first, err)
		_ = content.Close()
	}
	return first
}

// receive counts content against limit, because a file can be larger than its listing says.
func (t transfer) receive(name string, want stamp, content io.Reader, limit *io.LimitedReader) error {
	limit.R = content
	temporary, r, err := t.client.stage(name, want, limit)
	defer func() { _ = t.client.root.Remove(temporary) }()
	if err != nil {
		return fmt.Errorf("copy %q: %w", name, err)
	}
	if limit.N == 0 {
		return errTooLarge
	}
	return t.commit(name, temporary, r)
}

// commit gives the client the container's version r of a name. A file's content is in temporary.
func (t transfer) commit(name, temporary string, r record) error {
	clientMu.Lock()
	defer clientMu.Unlock()
	old := t.Records[name]
	now, err := t.client.stamp(name)
	switch {
	case err != nil:
	case t.client.has(name, now, r):
		r.Client, err = t.adjust(name, now, old, r.Container)
	case r.Container.Type == old.Container.Type && r.Container.Link == old.Container.Link && r.Digest == old.Digest:
		r.Client = old.Client // only the client has changed the content
	default:
		err = t.replace(name, temporary, now, r.Container)
		if r.Client.Type == tar.TypeDir {
			r.Client.Mode |= 0o700
		}
	}
	if err == nil {
		t.set(name, r)
	}
	return err
}

// adjust applies a change of the mode or time alone, and returns the client's stamp to record.
func (t transfer) adjust(name string, now stamp, old record, want stamp) (stamp, error) {
	switch was := old.Container; {
	case was.Type != want.Type || was.Link != want.Link:
		return now, nil
	case was.Mode == want.Mode && was.Time == want.Time:
		return old.Client, nil
	}
	if err := t.client.setMetadata(t.client.path(name), old.Container, want); err != nil {
		return now, err
	}
	return t.client.stamp(name)
}

func (t transfer) replace(name, temporary string, now, want stamp) error {
	root, at := t.client.root, t.client.path(name)
	if dir := path.Dir(name); dir != "." && now.Type == 0 {
		parent, err := t.client.stamp(dir)
		if err == nil && parent.Type != tar.TypeDir {
			err = t.replace(dir, "", parent, stamp{Type: tar.TypeDir, Mode: t.Records[dir].Container.Mode})
		}
		if err != nil {
			return err
		}
	}
	if err := t.vacate(name, now, want); err != nil {
		return err
	}
	switch want.Type {
	case tar.TypeReg:
		return root.Rename(temporary, at)
	case tar.TypeSymlink:
		return root.Symlink(want.Link, at)
	}
	if err := root.Mkdir(at, 0o700); err != nil {
		return err
	}
	return t.client.setMetadata(at, stamp{}, want)
}

// vacate prepares a name for the container's version. It renames what the client has changed there.
func (t transfer) vacate(name string, now, want stamp) error {
	at, unchanged := t.client.path(name), t.client.has(name, now, t.Records[name])
	if now.Type == 0 || unchanged && now.Type == tar.TypeReg && want.Type == tar.TypeReg {
		return nil
	}
	if unchanged {
		if err := t.client.root.Remove(at); !errors.Is(err, fs.ErrExist) { // which means a directory with entries
			return err
		}
	}
	kept := path.Join(path.Dir(at), fmt.Sprintf("%.56s.conflict-%.8s", path.Base(at), rand.Text()))
	t.warnf("both sides changed %q; the client's version is now %q", at, kept)
	return t.client.root.Rename(at, kept)
}

// removeFromClient removes the names with a prefix. It keeps what the client has changed or added, for the next push.
func (t transfer) removeFromClient(names []string, prefix string) error {
	for _, name := range slices.Backward(names) {
		if !strings.HasPrefix(name, prefix) {
			continue
		}
		clientMu.Lock()
		now, err := t.client.stamp(name)
		if now.Type != 0 && t.client.has(name, now, t.Records[name]) {
			err = t.client.root.Remove(name)
		}
		clientMu.Unlock()
		if unlessGone(err) != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
		t.set(name, record{})
	}
	return nil
}

package files

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path"
	"slices"
	"time"
	"unicode/utf8"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func (t transfer) push(ctx context.Context) error {
	first := t.Instance != t.container.Instance
	if first {
		t.Records = map[string]record{}
	}
	changed, gone, err := t.clientChanges()
	switch {
	case err != nil || len(changed)+len(gone) == 0:
		return err
	case first:
		err = t.empty(ctx, ".")
	case !t.ReadOnly: // the container may have changed the same files
		if err := t.pull(ctx); err != nil {
			return err
		}
		if t.Instance == "" {
			return t.push(ctx)
		}
		changed, gone, err = t.clientChanges()
	}
	if err == nil {
		err = t.removeFromContainer(ctx, gone)
	}
	if err != nil || len(changed) == 0 {
		return err
	}
	return t.send(ctx, changed)
}

func (t transfer) clientChanges() (changed, gone []string, err error) {
	now := tree{}
	top, err := t.client.root.Lstat(t.client.top)
	if err == nil {
		err = t.scan(now, ".", top)
	}
	if err == nil && now.bytes() > maxBytes {
		err = errTooLarge
	}
	if err != nil {
		return nil, nil, err
	}
	changed, gone = now.compare(t.Records, func(r record) stamp { return r.Client })
	return slices.DeleteFunc(changed, func(name string) bool {
		r := t.Records[name]
		r.Client.Recent = now[name].Recent
		same := r.Client == now[name] && t.client.has(name, now[name], r)
		if same {
			t.Records[name] = r
		}
		return same
	}), gone, nil
}

func (t transfer) scan(into tree, name string, info fs.FileInfo) error {
	s, err := t.client.stampOf(name, info)
	switch {
	case err != nil || t.hidden(name):
		return err
	case s.Type == tar.TypeFifo || !utf8.ValidString(name+s.Link):
		t.warnf(notCopied)
		return nil
	case len(into) > maxEntries:
		return errTooLarge
	}
	into[name] = s
	if s.Type != tar.TypeDir {
		return nil
	}
	dir, err := t.client.open(name)
	if err != nil {
		return err
	}
	defer dir.Close()
	entries, err := dir.Readdir(-1)
	for i := 0; err == nil && i < len(entries); i++ {
		err = unlessGone(t.scan(into, path.Join(name, entries[i].Name()), entries[i]))
	}
	return err
}

const notCopied = "sockets, pipes, devices and names that are not UTF-8 are not copied"

// empty removes what the image has in a directory, except other mounts.
func (t transfer) empty(ctx context.Context, dir string) error {
	list, err := t.container.List(ctx, path.Join(t.Target, dir))
	if missing(err) {
		return nil
	}
	if err == nil && t.IsFile == (list.File.Type == instanceio.Directory) {
		return fmt.Errorf("the container has a %s there; mount a directory on a directory, and a file on a file", list.File.Type)
	}
	for i := 0; err == nil && i < len(list.Entries); i++ {
		switch name := path.Join(dir, list.Entries[i].Name); {
		case t.hidden(name):
		case t.holdsMount(name):
			err = t.empty(ctx, name)
		default:
			err = t.removeFromContainer(ctx, []string{name})
		}
	}
	return err
}

func (t transfer) removeFromContainer(ctx context.Context, names []string) error {
	removed := map[string]bool{}
	for _, name := range names {
		removed[name] = !t.holdsMount(name)
		if removed[name] && !removed[path.Dir(name)] {
			req := &skerryv1.ChangeInstanceFileRequest{InstanceId: t.container.Instance, User: rootUser, Path: path.Join(t.Target, name), Action: "remove"}
			if _, err := t.container.API.ChangeInstanceFile(ctx, connect.NewRequest(req)); err != nil {
				return err
			}
		}
		t.set(name, record{})
	}
	return nil
}

func (t transfer) send(ctx context.Context, names []string) error {
	dir, top := t.Target, "."
	if t.IsFile {
		dir, top = path.Split(t.Target)
	}
	sent := map[string]record{}
	err := unpack(ctx, t.container, dir, "replace", func(add imagebuild.Visitor) error {
		for _, name := range names {
			r, err := t.sendEntry(name, path.Join(top, name), add)
			if errors.Is(err, io.EOF) {
				return fmt.Errorf("%s shrank while it was read; try again", name)
			} else if err == nil {
				sent[name] = r
			} else if unlessGone(err) != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for name, r := range sent {
		t.set(name, r)
	}
	t.Instance = t.container.Instance
	return nil
}

func (t transfer) sendEntry(name, as string, add imagebuild.Visitor) (record, error) {
	clientMu.Lock()
	s, err := t.client.stamp(name)
	var content io.ReadCloser = http.NoBody
	if s.Type == tar.TypeReg {
		content, err = t.client.open(name)
	}
	clientMu.Unlock()
	if err != nil || s.Type == 0 || s.Type == tar.TypeFifo {
		return record{}, cmp.Or(err, fs.ErrNotExist)
	}
	defer content.Close()
	r := record{Client: s, Container: s}
	h := &tar.Header{Name: as, Typeflag: s.Type, Mode: int64(s.Mode), Size: s.Size, Linkname: s.Link, ModTime: time.Now()}
	if s.Type != tar.TypeReg {
		return r, add(h, content)
	}
	h.ModTime = time.Unix(0, s.Time)
	r.Digest, err = digest(content, func(content io.Reader) error { return add(h, content) })
	return r, err
}

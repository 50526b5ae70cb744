package files

import (
	"archive/tar"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net/http"
	"os"
	"path"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/linux/bindcopy"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// unnamed is the type of a file whose name an instance's file calls cannot express.
const unnamed = bindcopy.Other + 1

var (
	typesOfTar = map[byte]bindcopy.Type{tar.TypeReg: bindcopy.File, tar.TypeDir: bindcopy.Directory, tar.TypeSymlink: bindcopy.Symlink}
	tarOfTypes = map[bindcopy.Type]byte{bindcopy.File: tar.TypeReg, bindcopy.Directory: tar.TypeDir, bindcopy.Symlink: tar.TypeSymlink}
)

// layerBind is a bind in the state of API level 5, which has them in the order of their targets.
type layerBind struct {
	Instance, Resolved string
	IsFile             bool
	Records            map[string]struct {
		Client, Container layerStamp
		Digest            string
	}
}

type layerStamp struct {
	Type       byte
	Mode       fs.FileMode
	Size, Time int64
	Link       string
	Recent     bool
}

func (s layerStamp) stamp() stamp {
	return stamp{Type: typesOfTar[s.Type], Mode: s.Mode, Size: s.Size, Time: s.Time, Link: s.Link, Recent: s.Recent}
}

// Adopt continues a container whose instance was made at API level 5, unless it is known.
// active says that it may have changes.
func (s *Store) Adopt(container, stateFile string, l Layout, active bool) error {
	if s.user(container).ID != "" {
		return nil
	}
	var states []layerBind
	data, err := os.ReadFile(stateFile)
	if err == nil {
		err = json.Unmarshal(data, &states)
	}
	if unlessGone(err) != nil {
		return fmt.Errorf("read the state of the bind mounts: %w", err)
	}
	states = append(states, make([]layerBind, len(l.Binds))...)
	u := user{ID: container, InLayer: true}
	for i, b := range slices.SortedFunc(slices.Values(l.Binds), func(a, b Bind) int { return cmp.Compare(a.Target, b.Target) }) {
		m, err := s.adoptBind(fmt.Sprint(container, "-", i), b, states[i])
		if err != nil {
			return err
		}
		m.cover(l.Targets)
		u.Mounts, u.Instance = append(u.Mounts, m), cmp.Or(u.Instance, states[i].Instance)
	}
	u.Active = active && u.Instance != ""
	return s.saveUser(u)
}

func (s *Store) adoptBind(id string, b Bind, state layerBind) (mount, error) {
	// Each start of the instance rewrites these files.
	b.ReadOnly = b.ReadOnly || slices.Contains([]string{"/etc/resolv.conf", "/etc/hosts", "/etc/hostname"}, b.Target)
	m, _ := s.resolve(b) // a transfer reports a source that is gone
	m.Volume, m.Replica = id, id
	if state.Resolved != "" {
		m.Top, m.IsFile = strings.TrimPrefix(state.Resolved, "/"), state.IsFile
	}
	r := s.replica(id)
	for name, was := range state.Records {
		if state.Instance != "" {
			r.set(path.Join(m.Top, name), record{Client: was.Client.stamp(), Container: was.Container.stamp(), Digest: was.Digest})
		}
	}
	return m, s.write(id+replicaSuffix, r)
}

// InLayer reports whether a container was adopted. Its transfers then need a sandbox that runs.
func (s *Store) InLayer(container string) bool { return s.user(container).InLayer }

// Doubt records the failure of an adopted container's runner, which keeps no epoch for it.
func (s *Store) Doubt(container string) error {
	views := s.lock(allMounts, s.user(container))
	defer views.unlock()
	for _, v := range views {
		v.enter("lost")
	}
	return views.save()
}

// inLayer is a replica among an instance's own files.
type inLayer struct {
	files instanceio.Files
	mount
}

func (l inLayer) path(name string) string { return l.Target + strings.TrimPrefix(name, l.Top) }

func entryOf(name string, f *skerryv1.InstanceFile) bindcopy.Entry {
	kind := cmp.Or(typesOfTar[tarTypes[f.Type]], bindcopy.Other)
	return bindcopy.Entry{Name: name, Stamp: bindcopy.NewStamp(kind, fs.FileMode(f.Mode).Perm(), int64(min(f.Size, maxBytes+1)), f.Modified.AsTime(), f.Target)}
}

func (l inLayer) Identify(context.Context) (bindcopy.Identity, error) {
	return bindcopy.Identity{ID: l.Replica}, nil
}

func (l inLayer) List(ctx context.Context, _ []string, visit func(bindcopy.Entry) error) error {
	list, err := l.files.Walk(ctx, l.Target, math.MaxInt32, maxListing)
	switch {
	case missing(err):
		return nil
	case err != nil:
		return err
	case list.Truncated:
		return errTooLarge
	}
	if err := visit(entryOf(l.Top, list.File)); err != nil {
		return err
	}
	for _, f := range list.Entries {
		if err := checkName(f.Name); err != nil {
			return err
		}
		e := entryOf(path.Join(l.Top, f.Name), f)
		if withinAny(e.Name, l.Covered) {
			continue
		}
		if strings.ContainsRune(f.Name+f.Target, utf8.RuneError) {
			e.Stamp = stamp{Type: unnamed}
		}
		if err := visit(e); err != nil {
			return err
		}
	}
	return nil
}

func (l inLayer) Fetch(ctx context.Context, names []string, visit bindcopy.Visitor) error {
	for _, name := range names {
		if err := l.fetch(ctx, name, visit); err != nil && !missing(err) {
			return err
		}
	}
	return nil
}

func (l inLayer) fetch(ctx context.Context, name string, visit bindcopy.Visitor) error {
	f, err := l.files.Stat(ctx, l.path(name))
	if err != nil {
		return err
	}
	content, err := l.files.Open(ctx, l.path(name), false)
	if err != nil {
		return err
	}
	defer content.Close()
	e := entryOf(name, f)
	stream := instanceio.Pipe(func(w io.Writer) error { return bindcopy.Writer(w)(e, content) }) // which holds it to its size
	defer stream.Close()
	return bindcopy.Read(stream, visit)
}

// Apply relies on the deletions coming first.
func (l inLayer) Apply(ctx context.Context, changes func(bindcopy.Visitor) error) error {
	dir, top := l.Target, "."
	if l.IsFile {
		dir, top = path.Split(l.Target)
	}
	return unpack(ctx, l.files, dir, "replace", func(add imagebuild.Visitor) error {
		return changes(func(e bindcopy.Entry, content io.Reader) error {
			if e.Type == bindcopy.Missing {
				return l.remove(ctx, e.Name)
			}
			h := &tar.Header{Name: top + strings.TrimPrefix(e.Name, l.Top), Typeflag: tarOfTypes[e.Type], Mode: int64(e.Mode.Perm()), Size: e.Size, Linkname: e.Link, ModTime: time.Now()}
			if e.Type != bindcopy.File {
				return add(h, http.NoBody)
			}
			h.ModTime = time.Unix(0, e.Time)
			return add(h, content)
		})
	})
}

func (l inLayer) remove(ctx context.Context, name string) error {
	if slices.ContainsFunc(l.Covered, func(mount string) bool { return overlap(mount, name) }) {
		return nil
	}
	req := &skerryv1.ChangeInstanceFileRequest{InstanceId: l.files.Instance, User: rootUser, Path: l.path(name), Action: "remove"}
	_, err := l.files.API.ChangeInstanceFile(ctx, connect.NewRequest(req))
	return err
}

// omits reports whether one of the client's names is left out of a push.
func (l inLayer) omits(name string, s stamp) bool {
	return withinAny(name, l.Covered) || strings.ContainsRune(name+s.Link, utf8.RuneError)
}

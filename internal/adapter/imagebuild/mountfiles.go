package imagebuild

import (
	"archive/tar"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// withFiles places the mounts that are single files, calls run, and restores what they have covered.
func (x *mounts) withFiles(ctx context.Context, m machine, run func() error) error {
	var inLayer []*mountPoint
	for _, p := range x.points {
		if !p.isFile {
			continue
		}
		parents := slices.DeleteFunc(slices.Clone(x.points), func(parent *mountPoint) bool { return !parent.contains(p) })
		if len(parents) == 0 {
			inLayer = append(inLayer, p)
		}
		if err := p.place(ctx, m, parents); err != nil {
			return fmt.Errorf("mount %s: %w", p.Target, err)
		}
	}
	if err := run(); err != nil {
		return err
	}
	for _, p := range inLayer {
		if err := p.restore(ctx, m); err != nil {
			return fmt.Errorf("unmount %s: %w", p.Target, err)
		}
	}
	return nil
}

// place leaves only a symlink on the disk for a secret, and for a file inside a cache.
func (p *mountPoint) place(ctx context.Context, m machine, parents []*mountPoint) error {
	if isDir, err := m.isDirectory(ctx, p.Target); err != nil {
		return err
	} else if isDir {
		return errors.New("it is a directory, and the source is a file; add a file name to the target")
	}
	if len(parents) == 0 && len(p.stubs) == 0 {
		if err := m.change(ctx, "move", p.Target, p.aside()); err != nil {
			return err
		}
	}
	name := p.Target
	if p.Content.secret || slices.ContainsFunc(parents, func(parent *mountPoint) bool { return parent.Cache != "" }) {
		name = fmt.Sprintf("/dev/shm/.skerry-%.8x", sha256.Sum256([]byte(p.Target)))
	}
	err := p.Content.open(ctx, func(file Source, _ Permissions) error { return m.copy(ctx, []Source{file}, Target{Path: name}) })
	if err != nil || name == p.Target {
		return err
	}
	if leadsTo, err := m.followLinks(ctx, p.Target); err != nil || leadsTo == name { // a concurrent step may be using the link
		return err
	}
	link := Source{Name: "link", Walk: func(visit Visitor) error {
		return visit(&tar.Header{Typeflag: tar.TypeSymlink, Linkname: name, ModTime: time.Now()}, nil)
	}}
	return m.copy(ctx, []Source{link}, Target{Path: p.Target})
}

func (p *mountPoint) restore(ctx context.Context, m machine) error {
	if _, err := m.Stat(ctx, p.Target); isMissing(err) && !p.Content.secret {
		return errors.New("the command has moved or removed the mounted file; leave it in place")
	} else if err != nil && !isMissing(err) {
		return err
	}
	if err := m.remove(ctx, p.Target); err != nil || len(p.stubs) > 0 {
		return err
	}
	return m.change(ctx, "move", p.aside(), p.Target)
}

func (m machine) remove(ctx context.Context, name string) error {
	return m.change(ctx, "remove", name, "")
}

func (m machine) change(ctx context.Context, action, name, destination string) error {
	_, err := m.API.ChangeInstanceFile(ctx, connect.NewRequest(&skerryv1.ChangeInstanceFileRequest{InstanceId: m.Instance, Action: action, Path: name, Destination: destination}))
	return err
}

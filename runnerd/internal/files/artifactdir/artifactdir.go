// Package artifactdir makes artifact versions of directories.
//
// The store keeps such a version as a tree, so it shares its files with the workspace. Its bytes are
// a tar archive that is written from the tree on demand. Only names, contents, link targets and the
// executable bit reach the archive, so equal directories have equal digests. Those bytes are a stored
// format: a release that wrote others could not serve earlier versions.
package artifactdir

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"path"
	"strings"
	"time"

	"skerry.internal/cas"
	"skerry.internal/runnerd/workspace"
)

// ContentName is the entry of a version's tree that has its file or directory. It is the name of the
// first mapping of a transfer, so that a version is copied as transfers are.
const ContentName = "0"

// ListingName is the entry of a version's tree that lists its files, as text.
const ListingName = "listing"

// fixedTime is the time of every entry. GNU tar warns of a time of zero.
var fixedTime = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// Normalize stores a copy of the workspace's directory at a path, without what the archive omits.
// It also returns the sensitive paths that it left out.
func Normalize(ctx context.Context, store *cas.Store, at string, e cas.Entry) (_ cas.Entry, leftOut []string, _ error) {
	out := cas.Entry{Name: e.Name, Type: e.Type, Mode: 0o755, MTime: fixedTime, Target: e.Target}
	if e.Type == cas.TypeFile {
		out.Size, out.Digest, out.Chunks, out.Sparse, out.Extents = e.Size, e.Digest, e.Chunks, e.Sparse, e.Extents
		if e.Mode&0o100 == 0 {
			out.Mode = 0o644
		}
	}
	if e.Type != cas.TypeDir {
		return out, nil, nil
	}
	dir, err := store.ReadDir(ctx, e.Digest)
	if err != nil {
		return out, nil, err
	}
	var entries []cas.Entry
	for _, inner := range dir.Entries {
		name := path.Join(at, inner.Name)
		if (workspace.Floor{}).CheckWrite("", name) != nil {
			leftOut = append(leftOut, name)
			continue
		}
		kept, below, err := Normalize(ctx, store, name, inner)
		if err != nil {
			return out, nil, err
		}
		entries, leftOut = append(entries, kept), append(leftOut, below...)
	}
	out.Digest, err = store.PutDirectory(ctx, &cas.Directory{Entries: entries})
	return out, leftOut, err
}

// Write writes the archive of a normalized directory. Its first entry is ".".
func Write(ctx context.Context, store *cas.Store, dir cas.Entry, w io.Writer) error {
	archive := tar.NewWriter(w)
	add := func(name string, e cas.Entry) error {
		h := &tar.Header{Name: name, Typeflag: tar.TypeDir, Mode: int64(e.Mode), ModTime: fixedTime, Format: tar.FormatGNU}
		if e.Type == cas.TypeSymlink {
			h.Typeflag, h.Linkname, h.Mode = tar.TypeSymlink, e.Target, 0o777
		}
		if e.Type != cas.TypeFile {
			return archive.WriteHeader(h)
		}
		h.Typeflag, h.Size = tar.TypeReg, e.Size
		if err := archive.WriteHeader(h); err != nil {
			return err
		}
		f, err := store.OpenFile(ctx, e)
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }()
		_, err = io.Copy(archive, f)
		return err
	}
	if err := add(".", dir); err != nil {
		return err
	}
	if err := store.Walk(ctx, dir.Digest, "", add); err != nil {
		return err
	}
	return archive.Close()
}

// Sum returns the digest and size of a normalized directory's archive. It reads every file.
func Sum(ctx context.Context, store *cas.Store, dir cas.Entry) (digest string, size uint64, _ error) {
	sum := sha256.New()
	err := Write(ctx, store, dir, writerFunc(func(p []byte) (int, error) {
		size += uint64(len(p))
		_, _ = sum.Write(p)
		return len(p), ctx.Err()
	}))
	return fmt.Sprintf("sha256:%x", sum.Sum(nil)), size, err
}

// Send passes the archive to send from an offset on, in pieces that are valid until send returns.
func Send(ctx context.Context, store *cas.Store, dir cas.Entry, offset uint64, send func([]byte) error) error {
	const piece = 256 << 10
	var buffer bytes.Buffer
	err := Write(ctx, store, dir, writerFunc(func(p []byte) (int, error) {
		skipped := min(offset, uint64(len(p)))
		offset -= skipped
		buffer.Write(p[skipped:])
		for buffer.Len() >= piece {
			if err := send(buffer.Next(piece)); err != nil {
				return 0, err
			}
		}
		return len(p), nil
	}))
	if err != nil || buffer.Len() == 0 {
		return err
	}
	return send(buffer.Bytes())
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// PutListing stores a text with one line for each file and symlink.
func PutListing(ctx context.Context, store *cas.Store, dir cas.Entry) (cas.Entry, error) {
	var text strings.Builder
	err := store.Walk(ctx, dir.Digest, "", func(name string, e cas.Entry) error {
		switch e.Type {
		case cas.TypeFile:
			fmt.Fprintf(&text, "%q  %d bytes  %s\n", name, e.Size, e.Digest)
		case cas.TypeSymlink:
			fmt.Fprintf(&text, "%q  symlink to %q\n", name, e.Target)
		case cas.TypeDir:
		}
		return nil
	})
	if err != nil {
		return cas.Entry{}, err
	}
	listing, err := store.PutFile(ctx, strings.NewReader(text.String()))
	listing.Name = ListingName
	return listing, err
}

// Placements puts an entry, with all that is below it, at a path of a workspace.
func Placements(ctx context.Context, store *cas.Store, at string, top cas.Entry) ([]workspace.Placement, error) {
	items := []workspace.Placement{{Path: at, Entry: top}}
	if top.Type != cas.TypeDir {
		return items, nil
	}
	err := store.Walk(ctx, top.Digest, "", func(name string, e cas.Entry) error {
		items = append(items, workspace.Placement{Path: path.Join(at, name), Entry: e})
		return nil
	})
	return items, err
}

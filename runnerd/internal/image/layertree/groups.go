package layertree

import (
	"context"
	"fmt"
	"io"
	"time"

	"skerry.internal/cas"
)

const (
	headersName = "headers"
	// averageGroup and maxGroup count files.
	averageGroup = 64
	maxGroup     = 256
)

var errMalformed = fmt.Errorf("the layer's tree is malformed: %w", cas.ErrCorrupt)

func named(name string, e cas.Entry) cas.Entry {
	e.Name = name
	e.Mode = 0o555
	e.MTime = time.Unix(0, 0)
	return e
}

// groups builds the directories of a layer's tree.
type groups struct{ done, open []cas.Entry }

func (g *groups) add(ctx context.Context, store *cas.Store, file cas.Entry) error {
	last := file.Digest.Bytes()[0]%averageGroup == 0 && len(g.open) >= averageGroup/8
	g.open = append(g.open, named(fmt.Sprintf("%02x", len(g.open)), file))
	if last || len(g.open) == maxGroup {
		return g.end(ctx, store)
	}
	return nil
}

func (g *groups) end(ctx context.Context, store *cas.Store) error {
	if len(g.open) == 0 {
		return nil
	}
	dir, err := store.PutDirectory(ctx, &cas.Directory{Entries: g.open})
	g.done = append(g.done, named(fmt.Sprintf("%08x", len(g.done)), cas.Entry{Type: cas.TypeDir, Digest: dir}))
	g.open = g.open[:0]
	return err
}

func (g *groups) finish(ctx context.Context, store *cas.Store, headers cas.Entry) (cas.Digest, error) {
	if err := g.end(ctx, store); err != nil {
		return cas.Digest{}, err
	}
	return store.PutDirectory(ctx, &cas.Directory{Entries: append(g.done, named(headersName, headers))})
}

// cursor goes through the files of a layer. A copy continues independently.
type cursor struct{ groups, files []cas.Entry }

func openTree(ctx context.Context, store *cas.Store, tree cas.Digest) (headers cas.Entry, files cursor, _ error) {
	dir, err := store.ReadDir(ctx, tree)
	if err != nil {
		return headers, files, err
	}
	last := len(dir.Entries) - 1
	if last < 0 || dir.Entries[last].Name != headersName || dir.Entries[last].Type != cas.TypeFile {
		return headers, files, errMalformed
	}
	return dir.Entries[last], cursor{groups: dir.Entries[:last]}, nil
}

// next returns io.EOF after the last file.
func (c *cursor) next(ctx context.Context, store *cas.Store) (cas.Entry, error) {
	for len(c.files) == 0 {
		if len(c.groups) == 0 {
			return cas.Entry{}, io.EOF
		}
		if c.groups[0].Type != cas.TypeDir { // nothing would keep its files
			return cas.Entry{}, errMalformed
		}
		dir, err := store.ReadDir(ctx, c.groups[0].Digest)
		if err != nil {
			return cas.Entry{}, err
		}
		c.groups, c.files = c.groups[1:], dir.Entries
	}
	file := c.files[0]
	c.files = c.files[1:]
	if file.Type != cas.TypeFile || file.Size == 0 {
		return file, errMalformed
	}
	return file, nil
}

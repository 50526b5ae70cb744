package instancegrep

import (
	"context"
	"errors"

	"skerry.internal/internal/filetools/pathglob"
	"skerry.internal/internal/linux/instancefs"
	"skerry.internal/proto/problem"
)

// maxHeld limits the bytes of the listings that a walk holds.
const maxHeld = 4 * instancefs.MaxListing

// maxPath is the length from which Linux refuses a path.
const maxPath = 4096

// Browse searches on the runner. It reads only the files that the glob selects, and only the
// start of a binary one.
func (p *Page) Browse(ctx context.Context, b *instancefs.Browser) error {
	if err := p.Resolve(b.Path); err != nil {
		return err
	}
	w := walk{Page: p, files: b, batch: []string{""}}
	if b.IsDir {
		w.batch = nil
		err := w.directory(ctx, "", p.glob.Start(""), 0)
		if errors.Is(err, instancefs.ErrLargeDirectory) {
			return problem.Limit("path", "a million entries or 16 MiB of names in a directory", "narrow the path or the glob")
		} else if err != nil {
			return err
		}
	}
	return w.flush(ctx)
}

// walk collects files in batches, to save round trips.
type walk struct {
	*Page
	files *instancefs.Browser
	batch []string
}

func (w *walk) directory(ctx context.Context, dir string, at pathglob.Reach, held int) error {
	if err := w.flush(ctx); err != nil || dir != "" && w.pauseAt(dir) {
		return err
	}
	entries, err := w.files.List(dir)
	for _, e := range entries {
		held += len(e.Name) + 24
	}
	if held > maxHeld {
		return instancefs.ErrLargeDirectory
	}
	for i := 0; i < len(entries) && err == nil && !w.full(); i++ {
		e := entries[i]
		name, next := dir+"/"+e.Name, w.glob.Step(at, e.Name)
		if dir == "" {
			name = e.Name
		}
		switch {
		case len(name) >= maxPath || w.done(name):
		case e.IsDir && e.Name != ".git" && w.glob.Open(next):
			err = w.directory(ctx, name, next, held)
		case !e.IsDir && w.glob.Done(next):
			if w.batch = append(w.batch, name); len(w.batch) == instancefs.MaxPieces {
				err = w.flush(ctx)
			}
		}
		if err == nil {
			err = ctx.Err()
		}
	}
	return err
}

// flush searches the batch.
func (w *walk) flush(ctx context.Context) error {
	names := w.batch
	w.batch = nil
	first, err := w.files.Read(0, names...)
	for i := 0; i < len(first) && err == nil && !w.pauseAt(names[i]); i++ {
		if first[i] != nil {
			err = w.file(ctx, names[i], func(add func([]byte) error) error { return w.read(names[i], first[i], add) })
		}
	}
	return err
}

// read passes a file to add, beginning with its first piece.
func (w *walk) read(name string, piece []byte, add func([]byte) error) error {
	for offset := int64(instancefs.PieceBytes); ; offset += instancefs.PieceBytes {
		if err := add(piece); err != nil || len(piece) < instancefs.PieceBytes {
			return err
		}
		next, err := w.files.Read(offset, name)
		if err != nil {
			return err
		}
		piece = next[0]
	}
}

package instancegrep

import (
	"archive/tar"
	"context"
	"errors"
	"io"
	"path"
	"strings"
)

// Download searches Path's content, which is a tar archive for a directory. It serves the
// instances whose runner or program is too old for Browse.
func (p *Page) Download(ctx context.Context, content io.Reader, isDir bool) error {
	buffer := make([]byte, 64<<10)
	search := func(name string, content io.Reader) error {
		return p.file(ctx, name, func(add func([]byte) error) error {
			_, err := io.CopyBuffer(pieces(add), content, buffer)
			return err
		})
	}
	if !isDir {
		return search("", content)
	}
	for archive := tar.NewReader(content); !p.full(); {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return err
		}
		name := path.Clean(h.Name)
		if h.Typeflag != tar.TypeReg || p.done(name) || !p.glob.Match(name) || strings.Contains("/"+name, "/.git/") {
			continue
		}
		if err := search(name, archive); err != nil {
			return err
		}
	}
	return nil
}

type pieces func([]byte) error

// Write implements io.Writer.
func (add pieces) Write(p []byte) (int, error) { return len(p), add(p) }

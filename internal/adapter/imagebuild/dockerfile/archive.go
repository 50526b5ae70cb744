package dockerfile

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/klauspost/compress/zstd"

	"skerry.internal/internal/adapter/imagebuild"
)

// archive returns the walk of a tar archive, or nil for another file. Only the content decides.
func (c *Context) archive(name string) (func(imagebuild.Visitor) error, error) {
	if strings.HasSuffix(name, ".tar.xz") || strings.HasSuffix(name, ".txz") {
		return nil, errors.New("ADD cannot unpack xz; use COPY, and tar in a RUN instruction")
	}
	isArchive := c.decompress(name, func(r io.Reader) error {
		_, err := tar.NewReader(r).Next()
		return err
	}) == nil
	if !isArchive {
		return nil, nil //nolint:nilnil // it is copied as it is
	}
	return func(visit imagebuild.Visitor) error {
		if err := c.decompress(name, func(r io.Reader) error { return imagebuild.WalkArchive(r, visit) }); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		return nil
	}, nil
}

func (c *Context) decompress(name string, read func(io.Reader) error) error {
	f, err := c.root.Open(name)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	r := bufio.NewReader(f)
	switch magic, _ := r.Peek(4); {
	case bytes.HasPrefix(magic, []byte("\x1f\x8b")):
		z, err := gzip.NewReader(r)
		if err != nil {
			return err
		}
		return read(z)
	case bytes.HasPrefix(magic, []byte("BZh")):
		return read(bzip2.NewReader(r))
	case bytes.Equal(magic, []byte("\x28\xb5\x2f\xfd")):
		z, err := zstd.NewReader(r)
		if err != nil {
			return err
		}
		defer z.Close()
		return read(z)
	}
	return read(r)
}

package main

import (
	"archive/tar"
	"bufio"
	"encoding/binary"
	"errors"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/opencontainers/go-digest"

	"skerry.internal/e2e/internal/imagefamily"
)

// sizer compresses each content once.
type sizer struct {
	encoder *zstd.Encoder
	known   map[digest.Digest]int64
}

func (s sizer) describe(data []byte) imagefamily.Content {
	d := digest.FromBytes(data)
	if _, ok := s.known[d]; !ok {
		s.known[d] = int64(min(len(data), len(s.encoder.EncodeAll(data, nil))))
	}
	return imagefamily.Content{Digest: d, Size: int64(len(data)), Compressed: s.known[d]}
}

// layerWriter writes a tar archive with gzip, and records its digests and contents.
type layerWriter struct {
	sizer        sizer
	tar          *tar.Writer
	gzip         *gzip.Writer
	buffer       *bufio.Writer
	diffID, blob digest.Digester
	contents     []imagefamily.Content
}

func newLayerWriter(out io.Writer, s sizer) *layerWriter {
	w := &layerWriter{sizer: s, diffID: digest.SHA256.Digester(), blob: digest.SHA256.Digester()}
	w.buffer = bufio.NewWriterSize(io.MultiWriter(out, w.blob.Hash()), 1<<20)
	w.gzip, _ = gzip.NewWriterLevel(w.buffer, 2) // only a wrong level is an error
	w.tar = tar.NewWriter(io.MultiWriter(w.gzip, w.diffID.Hash()))
	return w
}

// stamp is the modification time and the size of a Python source file.
type stamp struct{ time, size int64 }

// add writes an entry. If source is not zero, it replaces the hash in the byte code that data has.
func (w *layerWriter) add(header *tar.Header, data []byte, source stamp) error {
	if len(data) > 0 {
		content := w.sizer.describe(data)
		content.Stamp = source.time
		w.contents = append(w.contents, content)
	}
	if source != (stamp{}) {
		binary.LittleEndian.PutUint32(data[4:], 0)
		binary.LittleEndian.PutUint32(data[8:], uint32(source.time))
		binary.LittleEndian.PutUint32(data[12:], uint32(source.size))
	}
	if err := w.tar.WriteHeader(header); err != nil {
		return err
	}
	_, err := w.tar.Write(data)
	return err
}

// copy adds the entries of another layer.
func (w *layerWriter) copy(compressed io.Reader) error {
	plain, err := gzip.NewReader(compressed)
	if err != nil {
		return err
	}
	archive := tar.NewReader(plain)
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		data, err := io.ReadAll(archive)
		if err != nil {
			return err
		}
		if err := w.add(header, data, stamp{}); err != nil {
			return err
		}
	}
}

func (w *layerWriter) close() error {
	if err := w.tar.Close(); err != nil {
		return err
	}
	if err := w.gzip.Close(); err != nil {
		return err
	}
	return w.buffer.Flush()
}

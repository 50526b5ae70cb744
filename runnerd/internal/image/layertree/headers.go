package layertree

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"

	"skerry.internal/cas"
)

const (
	headerWindow = 256 << 10
	// maxPiece limits the bytes in one record.
	maxPiece = 32 << 10
)

// headerWriter stores the bytes of an archive that are not files. They are mostly zeros, so
// they are compressed here, and not when the store gets to them.
type headerWriter struct {
	out  *zstd.Encoder
	pipe *io.PipeWriter
	// pending joins short reads, so that equal archives give equal trees.
	pending []byte
	done    chan error
	stored  cas.Entry
}

func newHeaderWriter(ctx context.Context, store *cas.Store) (*headerWriter, error) {
	r, pipe := io.Pipe()
	out, err := zstd.NewWriter(pipe, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(headerWindow), zstd.WithEncoderCRC(false), zstd.WithLowerEncoderMem(true))
	if err != nil {
		return nil, err
	}
	w := &headerWriter{out: out, pipe: pipe, done: make(chan error, 1)}
	go func() {
		var err error
		w.stored, err = store.PutFile(ctx, r)
		r.CloseWithError(err)
		w.done <- err
	}()
	return w, nil
}

func (w *headerWriter) bytes(p []byte) error {
	for len(w.pending)+len(p) > maxPiece {
		n := maxPiece - len(w.pending)
		w.pending, p = append(w.pending, p[:n]...), p[n:]
		if err := w.flush(); err != nil {
			return err
		}
	}
	w.pending = append(w.pending, p...)
	return nil
}

// file marks the place of the next file.
func (w *headerWriter) file() error { return errors.Join(w.flush(), w.record(nil)) }

func (w *headerWriter) flush() error {
	piece := w.pending
	if len(piece) == 0 {
		return nil
	}
	w.pending = piece[:0]
	return w.record(piece)
}

func (w *headerWriter) record(piece []byte) error {
	if _, err := w.out.Write(binary.AppendUvarint(nil, uint64(len(piece)))); err != nil {
		return err
	}
	_, err := w.out.Write(piece)
	return err
}

// finish returns the stored headers, or gives them up if there was a failure.
func (w *headerWriter) finish(failure error) (cas.Entry, error) {
	if failure == nil {
		failure = cmp.Or(w.flush(), w.out.Close())
	}
	w.pipe.CloseWithError(failure)
	err := <-w.done
	return w.stored, cmp.Or(failure, err)
}

// readHeaders calls visit with each piece, and with an empty one in the place of each file.
func readHeaders(stored io.Reader, visit func(piece []byte) error) error {
	plain, err := zstd.NewReader(stored, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(headerWindow))
	if err != nil {
		return err
	}
	defer plain.Close()
	in, buf := bufio.NewReader(plain), make([]byte, maxPiece)
	for {
		size, err := binary.ReadUvarint(in)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case size > maxPiece:
			return errMalformed
		case err == nil:
			_, err = io.ReadFull(in, buf[:size])
		}
		if err != nil {
			return fmt.Errorf("%w: %w", errMalformed, err)
		}
		if err := visit(buf[:size]); err != nil {
			return err
		}
	}
}

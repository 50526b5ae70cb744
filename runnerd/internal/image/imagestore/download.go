package imagestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// A pull has no time limit. Instead, each download must get minProgress bytes per progressTimeout.
const (
	minProgress     = 256 << 10
	progressTimeout = 10 * time.Minute
)

// stallTimeout replaces a connection whose content has begun and then stopped.
const stallTimeout = time.Minute

var errTooSlow = errors.New("it sent less than 256 KiB in 10 minutes")

// download reads a blob, and continues after a broken connection.
type download struct {
	repo *repository
	blob ocispec.Descriptor
	// offset is that of the next byte for the caller, and position that of the next one in body.
	// It is lower if the server ignores Range.
	offset, position int64
	body             io.ReadCloser
	// hangUp ends the request of body, and begun is set once body has given a byte.
	hangUp context.CancelCauseFunc
	begun  bool
	// failures counts those since the last new byte.
	failures int
	watchdog *time.Timer
}

// download returns a blob's content from offset on. The caller calls done.
func (r *repository) download(ctx context.Context, blob ocispec.Descriptor, offset int64) (content io.Reader, done func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	d := &download{repo: r, blob: blob, offset: offset}
	content = readerFunc(func(p []byte) (int, error) {
		if d.offset >= blob.Size {
			return 0, io.EOF
		}
		if d.watchdog == nil {
			d.watchdog = time.AfterFunc(progressTimeout, func() { cancel(errTooSlow) })
		}
		n, err := d.read(ctx, p[:min(int64(len(p)), blob.Size-d.offset)])
		return n, r.failure(ctx, err)
	})
	return content, func() {
		if d.watchdog != nil {
			d.watchdog.Stop()
		}
		d.disconnect()
		cancel(nil)
	}
}

func (d *download) read(ctx context.Context, p []byte) (int, error) {
	for {
		n, err := d.attempt(ctx, p)
		if err != nil {
			d.disconnect()
		}
		if n > 0 || err == nil {
			d.offset += int64(n)
			d.failures = 0
			if n > 0 && d.repo.progress != nil {
				d.repo.progress()
			}
			return n, nil
		}
		d.failures++
		if !d.repo.again(ctx, d.failures, err) {
			return 0, err
		}
	}
}

func (d *download) attempt(ctx context.Context, p []byte) (int, error) {
	if d.body == nil {
		if err := d.connect(ctx); err != nil {
			return 0, err
		}
	}
	if d.position < d.offset {
		if _, err := io.CopyN(io.Discard, readerFunc(d.receive), d.offset-d.position); err != nil {
			return 0, err
		}
	}
	return d.receive(p)
}

func (d *download) receive(p []byte) (int, error) {
	if hangUp := d.hangUp; d.begun {
		defer time.AfterFunc(stallTimeout, func() { hangUp(os.ErrDeadlineExceeded) }).Stop()
	}
	n, err := d.body.Read(p)
	d.begun = d.begun || n > 0
	if d.position/minProgress != (d.position+int64(n))/minProgress {
		d.watchdog.Reset(progressTimeout)
	}
	d.position += int64(n)
	return n, err
}

func (d *download) connect(ctx context.Context) error {
	ctx, d.hangUp = context.WithCancelCause(ctx)
	res, err := d.repo.get(ctx, "blobs/"+string(d.blob.Digest), "*/*", d.offset) //nolint:bodyclose // disconnect closes it
	if err != nil {
		return err
	}
	d.body, d.position, d.begun = res.Body, 0, false
	part := res.Header.Get("Content-Range")
	switch {
	case part != "":
		if _, err := fmt.Sscanf(part, "bytes %d-", &d.position); err != nil || d.position < 0 || d.position > d.offset {
			return fmt.Errorf("it sent the range %.50q for a request from byte %d", part, d.offset)
		}
	case res.StatusCode == http.StatusPartialContent:
		d.position = d.offset
	case res.ContentLength >= 0 && res.ContentLength != d.blob.Size:
		return d.repo.unavailable(fmt.Sprintf("it sent %d bytes for the layer %s, which has %d", res.ContentLength, d.blob.Digest, d.blob.Size))
	}
	return nil
}

func (d *download) disconnect() {
	if d.body != nil {
		_ = d.body.Close()
		d.body = nil
	}
	if d.hangUp != nil {
		d.hangUp(nil)
	}
}

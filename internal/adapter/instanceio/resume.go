package instanceio

import (
	"context"
	"errors"
	"hash/crc32"
	"io"
)

// Resume returns a download that continues after an outage. It opens the content again, and skips what
// was read. If that part has changed, the download fails with the outage.
func Resume(ctx context.Context, open func() (io.ReadCloser, error)) (io.ReadCloser, error) {
	content, err := Retry(ctx, func(bool) (io.ReadCloser, error) { return open() })
	if err != nil {
		return nil, err
	}
	return &resumed{ReadCloser: content, ctx: ctx, open: open}, nil
}

type resumed struct {
	io.ReadCloser
	ctx    context.Context //nolint:containedctx // that of the stream
	open   func() (io.ReadCloser, error)
	failed failures
	// size and sum describe what was read.
	size int64
	sum  uint32
}

// Read implements io.Reader.
func (r *resumed) Read(p []byte) (int, error) {
	n, broken := r.ReadCloser.Read(p)
	if n > 0 {
		r.size, r.sum, r.failed = r.size+int64(n), crc32.Update(r.sum, crc32.IEEETable, p[:n]), failures{}
	}
	if !IsOutage(broken) {
		return n, broken
	}
	err := broken
	for r.failed.retry(r.ctx, err) {
		err = r.reopen()
	}
	if err == nil {
		return n, nil
	}
	if r.ctx.Err() == nil {
		PatienceOf(r.ctx).Note(broken)
	}
	return n, broken
}

func (r *resumed) reopen() error {
	content, err := r.open()
	if err != nil {
		return err
	}
	sum := crc32.NewIEEE()
	_, err = io.CopyN(sum, content, r.size)
	if err == nil && sum.Sum32() != r.sum {
		err = errors.New("the content has changed")
	}
	if err == nil {
		r.ReadCloser, content = content, r.ReadCloser
	}
	content.Close()
	return err
}

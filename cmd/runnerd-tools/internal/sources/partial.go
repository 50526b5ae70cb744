package sources

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"skerry.internal/cmd/runnerd-tools/internal/diskcache"
	"skerry.internal/cmd/runnerd-tools/internal/outbound"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/base/retry"
)

const (
	partialLifetime = 24 * time.Hour
	maxResumes      = 5 // in a row that add nothing
)

// partial is the temporary file of a download. It stays after a failure, so that the next attempt can continue.
type partial struct {
	path, key   string
	validators  diskcache.Cache[string] // has the If-Range value by key, if the content can be continued
	size, total atomic.Int64
}

func partialAt(path, key string) *partial {
	return &partial{path: path, key: key, validators: diskcache.Cache[string]{Dir: path + ".source", Entries: 1, Lifetime: partialLifetime}}
}

func (p *partial) discard() {
	_ = errors.Join(os.RemoveAll(p.validators.Dir), os.Remove(p.path)) // the next download overwrites what remains
}

func (p *partial) status() string {
	if total := p.total.Load(); total > 0 {
		return fmt.Sprintf("%d of %d bytes", p.size.Load(), total)
	}
	return fmt.Sprintf("%d bytes", p.size.Load())
}

// Write counts the bytes that are appended.
func (p *partial) Write(data []byte) (int, error) {
	p.size.Add(int64(len(data)))
	return len(data), nil
}

// resumeAt returns where the next request starts. It asks for the last byte again,
// because servers refuse an empty range.
func (p *partial) resumeAt() (offset int64, validator string) {
	validator, ok := p.validators.Get(p.key)
	info, err := os.Stat(p.path)
	if !ok || err != nil {
		return 0, ""
	}
	return max(info.Size()-1, 0), validator
}

// complete fetches the rest of the file, and continues it after a broken connection.
func (p *partial) complete(ctx context.Context, client outbound.Client, call toolkit.Call, c toolspec.Candidate) error {
	for most, idle := int64(0), 0; ; idle++ {
		before, _ := p.resumeAt()
		err := p.extend(ctx, client, call, c)
		if err == nil {
			return nil
		}
		offset, _ := p.resumeAt()
		if offset == 0 || !outbound.Explain(ctx, err).Retryable || errors.As(err, new(*fs.PathError)) {
			if p.discard(); before == 0 || !errors.Is(err, errRange) {
				return err
			}
			continue
		}
		if offset > most {
			most, idle = offset, 0
		}
		delay := retry.Backoff{First: time.Second, Max: time.Minute}.Delay(idle + 1)
		if idle >= maxResumes || !pause.For(ctx, delay) {
			return err
		}
	}
}

var errRange = errors.New("the server did not return the requested range")

// extend makes one request.
func (p *partial) extend(ctx context.Context, client outbound.Client, call toolkit.Call, c toolspec.Candidate) error {
	// Without identity, net/http unpacks a .gz file that is served with Content-Encoding.
	header := http.Header{"Accept-Encoding": {"identity"}}
	offset, validator := p.resumeAt()
	if offset > 0 {
		if header.Set("Range", fmt.Sprintf("bytes=%d-", offset)); validator != "" {
			header.Set("If-Range", validator)
		}
	}
	res, err := client.Get(ctx, c.SourceURL, header, call.AllowsDomain)
	if err != nil && offset > 0 && !outbound.Explain(ctx, err).Retryable {
		return outbound.Failed("%v", err).Because(errRange)
	} else if err != nil {
		return err
	}
	defer res.Body.Close()
	total := res.ContentLength
	if res.StatusCode == http.StatusPartialContent {
		var first, last int64
		if n, _ := fmt.Sscanf(res.Header.Get("Content-Range"), "bytes %d-%d/%d", &first, &last, &total); n < 3 || first != offset {
			return outbound.Failed("%v", errRange).Because(errRange)
		}
	} else {
		offset = 0
		p.restart(res.Header, c.Checksum != nil)
	}
	return p.append(res.Body, offset, total, c)
}

// restart empties the file. It can be continued later only if a change of the content would be noticed.
func (p *partial) restart(h http.Header, hasChecksum bool) {
	p.discard()
	validator := h.Get("ETag")
	if validator == "" || strings.HasPrefix(validator, "W/") {
		validator = h.Get("Last-Modified")
	}
	if validator != "" || hasChecksum {
		_ = p.validators.Put(p.key, validator) // or the next attempt starts at zero
	}
}

func (p *partial) append(body io.Reader, offset, total int64, c toolspec.Candidate) error {
	limit, tooLarge := sizeLimit(c)
	if total > limit {
		return tooLarge
	}
	file, err := os.OpenFile(p.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	p.size.Store(offset)
	p.total.Store(total)
	if err = file.Truncate(offset); err == nil {
		_, err = io.Copy(io.MultiWriter(file, p), io.LimitReader(body, limit+1-offset))
	}
	switch err = errors.Join(err, file.Close()); {
	case p.size.Load() > limit:
		return tooLarge
	case err == nil && p.size.Load() < total:
		return io.ErrUnexpectedEOF
	}
	return err
}

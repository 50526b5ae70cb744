package sources

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"skerry.internal/cmd/runnerd-tools/internal/outbound"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
)

// flakySite breaks its first response after 6 bytes.
type flakySite struct {
	serve  func(n int, w http.ResponseWriter, r *http.Request)
	ranges []string
}

func (s *flakySite) RoundTrip(r *http.Request) (*http.Response, error) {
	s.ranges = append(s.ranges, r.Header.Get("Range"))
	w := httptest.NewRecorder()
	s.serve(len(s.ranges), w, r)
	res := w.Result()
	if len(s.ranges) == 1 {
		res.Body = io.NopCloser(io.MultiReader(io.LimitReader(res.Body, 6), iotest.ErrReader(io.ErrUnexpectedEOF)))
	}
	return res, nil
}

func TestDownloadResumes(t *testing.T) {
	const content = "0123456789"
	sum := fmt.Sprintf("%x", sha256.Sum256([]byte(content)))
	serve := func(w http.ResponseWriter, r *http.Request, tag, text string) {
		w.Header().Set("ETag", tag)
		http.ServeContent(w, r, "", time.Time{}, strings.NewReader(text))
	}
	for name, c := range map[string]struct {
		site     func(n int, w http.ResponseWriter, r *http.Request)
		checksum *toolspec.Checksum
		calls    int
		ranges   string
	}{
		"ETag":         {func(_ int, w http.ResponseWriter, r *http.Request) { serve(w, r, `"a"`, content) }, nil, 1, "|bytes=5-"},
		"checksum":     {func(_ int, w http.ResponseWriter, r *http.Request) { serve(w, r, "", content) }, &toolspec.Checksum{Algorithm: "sha256", Value: sum}, 1, "|bytes=5-"},
		"no validator": {func(_ int, w http.ResponseWriter, r *http.Request) { serve(w, r, `W/"a"`, content) }, nil, 2, "|"},
		"changed": {func(n int, w http.ResponseWriter, r *http.Request) {
			serve(w, r, fmt.Sprintf(`"%d"`, n), []string{"abcdefghij", content}[n-1])
		}, nil, 1, "|bytes=5-"},
		"range refused": {func(n int, w http.ResponseWriter, r *http.Request) {
			if n == 2 {
				w.WriteHeader(http.StatusRequestedRangeNotSatisfiable)
			}
			serve(w, r, `"a"`, content)
		}, nil, 1, "|bytes=5-|"},
		"wrong range": {func(n int, w http.ResponseWriter, r *http.Request) {
			if n == 2 {
				r.Header.Set("Range", "bytes=2-")
			}
			serve(w, r, `"a"`, content)
		}, nil, 1, "|bytes=5-|"},
		"long outage": {func(n int, w http.ResponseWriter, r *http.Request) {
			if n > 1 && n <= 1+maxResumes {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			serve(w, r, `"a"`, content)
		}, nil, 2, strings.Repeat("|bytes=5-", maxResumes+1)},
	} {
		synctest.Test(t, func(t *testing.T) {
			site, path := &flakySite{serve: c.site}, t.TempDir()+"/partial"
			d := &downloader{client: outbound.Client{Transport: site}}
			for call := 1; call <= c.calls; call++ {
				digest, err := d.fetch(t.Context(), toolkit.Call{}, toolspec.Candidate{SourceURL: "https://files.example/f", Checksum: c.checksum}, partialAt(path, "f"), &toolspec.DownloadJob{})
				if (err == nil && digest == "sha256:"+sum) != (call == c.calls) {
					t.Errorf("%s, call %d: %s, %v", name, call, digest, err)
				}
			}
			if got := strings.Join(site.ranges, "|"); got != c.ranges {
				t.Errorf("%s: ranges %s, want %s", name, got, c.ranges)
			}
		})
	}
}

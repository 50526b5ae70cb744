package sources

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"skerry.internal/cmd/runnerd-tools/internal/outbound"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
)

func TestDownloadChecks(t *testing.T) {
	web := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if length := r.FormValue("length"); length != "" {
			w.Header().Set("Content-Length", length)
		}
		w.Header().Set("Content-Encoding", "gzip") // must not be decoded
		n, _ := strconv.Atoi(r.FormValue("n"))
		_, _ = io.WriteString(w, strings.Repeat("a", n))
	}))
	defer web.Close()
	d := &downloader{client: outbound.New(web.Client())}
	check := func(ctx context.Context, call toolkit.Call, c toolspec.Candidate, want string) {
		t.Helper()
		var job toolspec.DownloadJob
		c.SourceURL = web.URL + "?" + c.SourceURL
		_, err := d.fetch(ctx, call, c, partialAt(t.TempDir()+"/partial", ""), &job)
		got := fmt.Sprint("ok ", job.BytesDownloaded, " ", job.ActualChecksum)
		if err != nil {
			got = unsuccessful(ctx, job, err).Text[0]
		}
		if !strings.Contains(got, want) {
			t.Errorf("%+v: got %s, want %s", c, got, want)
		}
	}
	md5 := &toolspec.Checksum{Algorithm: "MD5", Value: "0CC175B9C0F1B6A831C399E269772661"}
	for want, c := range map[string]toolspec.Candidate{
		"ok 1 md5:0cc175b9":     {SourceURL: "n=1", Checksum: md5},
		"ok 1 sha256:ca978112":  {SourceURL: "n=1", ExpectedBytes: new(int64(1))},
		"DIGEST_MISMATCH":       {SourceURL: "n=2", Checksum: md5},
		"neither sha256":        {Checksum: &toolspec.Checksum{Algorithm: "crc"}},
		"ok 52428800":           {SourceURL: "n=52428800", Kind: "paper"},
		"50 MiB":                {SourceURL: "n=52428801", Kind: "paper"},
		"instead of 5368709120": {ExpectedBytes: new(int64(5 << 30))},
		"LIMIT_EXCEEDED":        {ExpectedBytes: new(int64(5<<30 + 1))},
		"unexpected EOF":        {SourceURL: "n=1&length=5368709120"},
		"5 GiB":                 {SourceURL: "n=1&length=5368709121"},
	} {
		check(t.Context(), toolkit.Call{}, c, want)
	}
	check(t.Context(), toolkit.Call{Domains: [][]string{{"a.example"}}}, toolspec.Candidate{}, "denied, ")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	check(ctx, toolkit.Call{}, toolspec.Candidate{}, "cancelled, ")
}

func TestFileName(t *testing.T) {
	for name, want := range map[string]string{"论文.pdf": "论文.pdf", "../../.bashrc": "bashrc", `C:\a\b.csv`: "b.csv", "..": "download", "/": "download", "": "download"} {
		if got := fileName(toolspec.Candidate{LogicalName: name}); got != want {
			t.Errorf("%q: got %q, want %q", name, got, want)
		}
	}
}

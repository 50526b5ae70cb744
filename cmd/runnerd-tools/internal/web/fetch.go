package web

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"skerry.internal/cmd/runnerd-tools/internal/diskcache"
	"skerry.internal/cmd/runnerd-tools/internal/outbound"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
)

// NewFetcher sets up the worker for web_fetch.
func NewFetcher(w *toolkit.Worker) error {
	toolkit.Handle(w, "web_fetch", newFetcher(outbound.New(w.HTTP), "pages").fetch)
	return nil
}

type fetcher struct {
	client outbound.Client
	cache  diskcache.Cache[page]
}

func newFetcher(client outbound.Client, dir string) fetcher {
	return fetcher{client, diskcache.Cache[page]{Dir: dir, Entries: cacheEntries, Lifetime: 24 * time.Hour}}
}

type page struct {
	URL         string    `json:"url"`
	Title       string    `json:"title"`
	Content     string    `json:"content"`
	ContentType string    `json:"contentType"`
	Truncated   bool      `json:"truncated"`
	Hosts       []string  `json:"hosts"` // of the URL and its redirects
	RetrievedAt time.Time `json:"retrievedAt"`
	Cached      bool      `json:"cached"`
	Untrusted   bool      `json:"untrusted"`
}

func (f fetcher) fetch(ctx context.Context, call toolkit.Call, a toolspec.WebFetch) (toolkit.Result, error) {
	address, _, _ := strings.Cut(a.URL, "#")
	p, ok := f.cache.Get(address)
	// A wider token of the same agent may have filled the cache.
	if p.Cached = ok && !slices.ContainsFunc(p.Hosts, func(h string) bool { return !call.AllowsDomain(h) }); !p.Cached {
		var err error
		if p, err = f.load(ctx, call, address); err != nil {
			return toolkit.Result{}, err
		}
		_ = f.cache.Put(address, p) // the page is still useful
	}
	head := fmt.Sprintf("%s, retrieved %s; %s", p.URL, p.RetrievedAt.Format(time.RFC3339), outbound.Untrusted)
	if p.Truncated {
		head += "\nthe page was cut at 1 MiB"
	}
	return toolkit.Result{Value: p, Text: []string{head, cmp.Or(p.Content, "(the page has no text; it may need JavaScript)")}}, nil
}

func (f fetcher) load(ctx context.Context, call toolkit.Call, address string) (page, error) {
	ctx, cancel := withTimeLimit(ctx)
	defer cancel()
	p := page{RetrievedAt: time.Now().UTC(), Untrusted: true}
	res, err := f.client.Get(ctx, address, http.Header{"Accept": {"text/html, text/*;q=0.9, */*;q=0.5"}}, func(host string) bool {
		p.Hosts = slices.Compact(append(p.Hosts, host))
		return call.AllowsDomain(host)
	})
	if err != nil {
		return p, err
	}
	defer res.Body.Close()
	body, more, err := outbound.ReadBody(res, maxBody)
	if err != nil {
		return p, err
	}
	p.URL, p.ContentType = res.Request.URL.String(), res.Header.Get("Content-Type")
	var isText bool
	if p.Content, isText = decodeText(body, p.ContentType); !isText {
		return p, problem.Invalid("url", "save the file with a command under a network policy, or with artifact_download if a source offers it", "is %s, not text", http.DetectContentType(body))
	}
	if strings.Contains(strings.ToLower(cmp.Or(p.ContentType, http.DetectContentType(body))), "html") {
		if p.Title, p.Content, err = toMarkdown(p.Content, res.Request.URL); err != nil {
			return p, outbound.Failed("the page cannot be parsed: %v", err)
		}
	}
	p.Truncated = more || len(p.Content) > maxBody
	p.Content = strings.ToValidUTF8(p.Content[:min(len(p.Content), maxBody)], "")
	return p, nil
}

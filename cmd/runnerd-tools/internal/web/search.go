package web

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"skerry.internal/cmd/runnerd-tools/internal/diskcache"
	"skerry.internal/cmd/runnerd-tools/internal/outbound"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
)

// NewSearcher sets up the worker for web_search.
func NewSearcher(w *toolkit.Worker) error {
	var providers []toolspec.SearchProvider
	if err := w.Settings(&providers); err != nil {
		return err
	}
	toolkit.Handle(w, "web_search", newSearcher(outbound.New(w.HTTP), providers, "searches").search)
	return nil
}

type searcher struct {
	providers []*provider
	cache     diskcache.Cache[hits]
}

func newSearcher(client outbound.Client, providers []toolspec.SearchProvider, dir string) searcher {
	s := searcher{cache: diskcache.Cache[hits]{Dir: dir, Entries: cacheEntries, Lifetime: time.Hour}}
	for _, p := range providers {
		s.providers = append(s.providers, &provider{client: client, name: p.Name, url: p.URL, key: outbound.Key(p.KeyVariable)})
	}
	return s
}

type hit struct {
	Title   string `json:"title"`
	URL     string `json:"url"`
	Snippet string `json:"snippet"`
}

type hits struct {
	Results   []hit    `json:"results"`
	Provider  string   `json:"provider"`
	Shortened string   `json:"shortenedQuery,omitempty"`
	Warnings  []string `json:"warnings,omitempty"`
	Cached    bool     `json:"cached"`
	Untrusted bool     `json:"untrusted"`
}

func (s searcher) search(ctx context.Context, _ toolkit.Call, a toolspec.WebSearch) (toolkit.Result, error) {
	query, count := strings.TrimSpace(a.Query), int(cmp.Or(a.MaxResults, 10))
	if query == "" {
		return toolkit.Result{}, problem.Invalid("query", "give words to search for", "is empty")
	}
	key := fmt.Sprint(count, " ", query)
	if found, ok := s.cache.Get(key); ok {
		found.Cached, found.Warnings = true, nil
		return found.result(), nil
	}
	found, retryable := hits{Untrusted: true}, false
	for _, p := range s.providers {
		results, err := p.search(ctx, p.fit(query), count)
		if err != nil {
			failure := outbound.Explain(ctx, err)
			found.Warnings, retryable = append(found.Warnings, p.name+": "+failure.Message), retryable || failure.Retryable
			continue
		}
		if found.Provider, found.Results, found.Shortened = p.name, results, ""; p.fit(query) != query {
			found.Shortened = p.fit(query)
		}
		if len(results) > 0 {
			_ = s.cache.Put(key, found) // the results are still useful
			break
		}
	}
	if found.Provider == "" {
		err := outbound.Failed("every search provider failed: %s", strings.Join(found.Warnings, "; "))
		err.Retryable, err.Remedy = retryable, "try again later, or ask the operator to check tools.web_search"
		return toolkit.Result{}, err
	}
	return found.result(), nil
}

func (h hits) result() toolkit.Result {
	var text strings.Builder
	fmt.Fprintf(&text, "%d results from %s; %s\n", len(h.Results), h.Provider, outbound.Untrusted)
	if h.Shortened != "" {
		fmt.Fprintf(&text, "warning: the query is too long for %s, which searched only for: %s\n", h.Provider, h.Shortened)
	}
	for _, w := range h.Warnings {
		fmt.Fprintf(&text, "warning: %s\n", w)
	}
	for i, r := range h.Results {
		fmt.Fprintf(&text, "\n%d. %s\n%s\n%s\n", i+1, r.Title, r.URL, r.Snippet)
	}
	return toolkit.Result{Value: h, Text: []string{text.String()}}
}

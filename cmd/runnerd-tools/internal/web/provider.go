package web

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"skerry.internal/cmd/runnerd-tools/internal/outbound"
)

const (
	providerTimeout = 15 * time.Second
	longestWait     = 2 * time.Second // for a rate limit, before trying the next provider
	longestPause    = time.Hour
	maxQueryChars   = 400 // at Brave and Tavily
	maxBraveWords   = 50
)

// provider is a SearXNG, Brave or Tavily endpoint.
type provider struct {
	client         outbound.Client
	name, url, key string
	pausedUntil    atomic.Int64 // Unix nanoseconds
}

// search retries once after a short rate limit, such as Brave's one request per second.
func (p *provider) search(ctx context.Context, query string, count int) ([]hit, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, providerTimeout, outbound.Failed("no response within %s", providerTimeout).Retry())
	defer cancel()
	for attempt := 0; ; attempt++ {
		wait := time.Until(time.Unix(0, p.pausedUntil.Load()))
		if wait > longestWait || attempt == 2 {
			limited := outbound.Failed("rate limited for %s", wait.Round(time.Second)).Retry()
			if p.name == "searxng" {
				limited.Message += "; its limiter allows four JSON requests per hour unless pass_ip in its limiter.toml lists the runner"
			}
			return nil, limited
		}
		time.Sleep(wait)
		req, err := p.request(ctx, query, count)
		if err != nil {
			return nil, err
		}
		res, err := p.client.RoundTrip(req)
		if err != nil {
			return nil, err
		}
		body, _, err := outbound.ReadBody(res, maxBody)
		_ = res.Body.Close()
		if err != nil {
			return nil, err
		}
		if res.StatusCode != http.StatusTooManyRequests {
			return p.parse(res.StatusCode, outbound.Redactor(p.key).Replace(string(body)), count)
		}
		p.pausedUntil.Store(time.Now().Add(retryDelay(res.Header)).UnixNano())
	}
}

// fit returns the start of a query that is too long for the provider, in whole words if possible.
func (p *provider) fit(query string) string {
	if p.name == "searxng" {
		return query
	}
	if words := strings.Fields(query); p.name == "brave" && len(words) > maxBraveWords {
		query = strings.Join(words[:maxBraveWords], " ")
	}
	start := fmt.Sprintf("%.*s", maxQueryChars, query)
	if i := strings.LastIndexFunc(fmt.Sprintf("%.*s", maxQueryChars+1, query), unicode.IsSpace); start != query && i > len(start)/2 {
		return start[:i]
	}
	return start
}

func (p *provider) request(ctx context.Context, query string, count int) (*http.Request, error) {
	method, path, header := http.MethodGet, "/search", http.Header{"Accept": {"application/json"}}
	keyHeader, keyPrefix := "Authorization", "Bearer "
	var body []byte
	switch p.name {
	case "searxng":
		path += "?" + url.Values{"q": {query}, "format": {"json"}}.Encode()
		// Its limiter refuses a request without these. The format parameter still selects JSON.
		header.Set("Accept", "application/json, text/html")
		header.Set("Accept-Language", "*")
	case "brave":
		path = "/res/v1/web/search?" + url.Values{"q": {query}, "count": {strconv.Itoa(count)}, "text_decorations": {"false"}}.Encode()
		keyHeader, keyPrefix = "X-Subscription-Token", ""
	case "tavily":
		method = http.MethodPost
		body, _ = json.Marshal(map[string]any{"query": query, "max_results": count})
		header.Set("Content-Type", "application/json")
	}
	if p.key != "" {
		header.Set(keyHeader, keyPrefix+p.key)
	}
	// The operator may have given the whole endpoint instead of its base.
	endpoint, _, _ := strings.Cut(path, "?")
	base, err := url.Parse(p.url)
	if err != nil {
		return nil, err
	}
	base.Path = strings.TrimSuffix(strings.TrimSuffix(base.Path, "/"), endpoint)
	req, err := http.NewRequestWithContext(ctx, method, base.String()+path, bytes.NewReader(body))
	if err == nil {
		req.Header = header
	}
	return req, err
}

// providerResponse is the union of the three providers' formats.
type providerResponse struct {
	Results []struct{ Title, URL, Content string } // SearXNG and Tavily
	Web     struct {                               // Brave
		Results []struct{ Title, URL, Description string }
	}
	Unresponsive [][]string              `json:"unresponsive_engines"` // SearXNG
	Error        struct{ Detail string } // Brave
	Detail       struct{ Error string }  // Tavily
}

func (p *provider) parse(status int, body string, count int) ([]hit, error) {
	var r providerResponse
	err := json.Unmarshal([]byte(body), &r)
	switch {
	case status == http.StatusForbidden && p.name == "searxng":
		return nil, outbound.Failed("HTTP 403; search.formats in its settings.yml must include json")
	case status != http.StatusOK:
		failure := outbound.StatusError("the server", status)
		failure.Message += fmt.Sprintf(" (%.200s)", cmp.Or(r.Error.Detail, r.Detail.Error, http.StatusText(status)))
		return nil, failure
	case err != nil:
		return nil, outbound.Failed("the response is not the expected JSON")
	case len(r.Results) == 0 && len(r.Unresponsive) > 0:
		return nil, outbound.Failed("no results, and these engines failed: %.200s", fmt.Sprint(r.Unresponsive)).Retry()
	}
	found := []hit{}
	add := func(title, address, snippet string) {
		if address != "" && len(found) < count {
			found = append(found, hit{fmt.Sprintf("%.300s", title), address, fmt.Sprintf("%.1000s", snippet)})
		}
	}
	for _, h := range r.Results {
		add(h.Title, h.URL, h.Content)
	}
	for _, h := range r.Web.Results {
		add(html.UnescapeString(h.Title), h.URL, html.UnescapeString(h.Description))
	}
	return found, nil
}

// retryDelay reads Retry-After, and Brave's headers, which have one value for each rate window.
func retryDelay(h http.Header) time.Duration {
	seconds := func(text string) time.Duration {
		d, _ := time.ParseDuration(strings.TrimSpace(text) + "s")
		return d
	}
	delay := seconds(h.Get("Retry-After"))
	if at, err := http.ParseTime(h.Get("Retry-After")); err == nil {
		delay = time.Until(at)
	}
	limits, remaining, resets := strings.Split(h.Get("X-RateLimit-Limit"), ","), strings.Split(h.Get("X-RateLimit-Remaining"), ","), strings.Split(h.Get("X-RateLimit-Reset"), ",")
	for i := range min(len(limits), len(remaining), len(resets)) {
		if strings.TrimSpace(remaining[i]) == "0" && strings.TrimSpace(limits[i]) != "0" { // a limit of 0 means unlimited
			delay = max(delay, seconds(resets[i]))
		}
	}
	return min(max(delay, time.Second), longestPause)
}

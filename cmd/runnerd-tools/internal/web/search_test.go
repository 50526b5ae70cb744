package web

import (
	"fmt"
	"io"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/cmd/runnerd-tools/internal/outbound"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
)

const searchKey = "key-of-the-operator"

var successes = map[string]string{
	"searxng": `{"query":"q","results":[{"url":"https://a.example","title":"R&D","content":"first","engine":"x"},{"url":"https://b.example"}],"unresponsive_engines":[]}`,
	"brave":   `{"type":"search","query":{"original":"q"},"web":{"type":"search","results":[{"url":"https://a.example","title":"R&amp;D","description":"first"}]}}`,
	"tavily":  `{"query":"q","answer":null,"results":[{"url":"https://a.example","title":"R&D","content":"first","score":0.8}],"response_time":1.1}`,
}

func searchWith(t *testing.T, client outbound.Client, base string, names ...string) func(query string) string {
	var providers []toolspec.SearchProvider
	for _, name := range names {
		providers = append(providers, toolspec.SearchProvider{Name: name, Service: toolspec.Service{URL: base, KeyVariable: "KEY_" + name}})
	}
	s := newSearcher(client, providers, t.TempDir())
	return func(query string) string {
		return outcome(s.search(t.Context(), toolkit.Call{}, toolspec.WebSearch{Query: query, MaxResults: 1}))
	}
}

func TestProviderFormats(t *testing.T) {
	t.Setenv("KEY_brave", searchKey)
	t.Setenv("KEY_tavily", searchKey)
	requests := map[string]string{
		"searxng": "GET /search?format=json&q=a+b|||",
		"brave":   "GET /res/v1/web/search?count=1&q=a+b&text_decorations=false||" + searchKey + "|",
		"tavily":  "POST /search|Bearer " + searchKey + `||{"max_results":1,"query":"a b"}`,
	}
	const found = "1. R&D\nhttps://a.example\nfirst"
	for _, c := range []struct {
		provider   string
		status     int
		body, want string
	}{
		{"searxng", 200, successes["searxng"], found},
		{"searxng", 200, `{"results":[],"unresponsive_engines":[["duckduckgo","CAPTCHA"]]}`, "CAPTCHA"},
		{"searxng", 200, "<html>", "not the expected JSON"},
		{"searxng", 403, "<html>", "search.formats"},
		{"brave", 200, successes["brave"], found},
		{"brave", 200, `{"type":"search"}`, "0 results"},
		{"brave", 422, `{"type":"ErrorResponse","error":{"code":"SUBSCRIPTION_TOKEN_INVALID","detail":"invalid token"}}`, "422 (invalid token)"},
		{"tavily", 200, successes["tavily"], found},
		{"tavily", 401, `{"detail":{"error":"bad key ` + searchKey + `"}}`, "bad key [redacted]"},
		{"tavily", 429, `{"detail":{"error":"slow down"}}`, "rate limited"},
		{"tavily", 432, `{"detail":{"error":"plan limit"}}`, "432 (plan limit)"},
	} {
		client, base := serveTLS(t, func(w http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			expect(t, fmt.Sprintf("%s %s|%s|%s|%s", r.Method, r.URL, r.Header.Get("Authorization"), r.Header.Get("X-Subscription-Token"), body), requests[c.provider])
			w.Header().Set("Retry-After", "600")
			w.WriteHeader(c.status)
			fmt.Fprint(w, c.body)
		})
		expect(t, searchWith(t, client, base+"/", c.provider)("a b"), c.want, "!"+searchKey, "!b.example")
	}
}

func TestProviderOrderRateLimitsAndCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var remaining string // Brave's next response is a 429 with this header
		var delay time.Duration
		search := searchWith(t, memoryClient(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Method == http.MethodPost:
				fmt.Fprint(w, successes["tavily"])
			case r.URL.Path == "/search":
				fmt.Fprint(w, `{"results":[]}`)
			case remaining != "":
				w.Header().Set("X-RateLimit-Limit", "1, 2000")
				w.Header().Set("X-RateLimit-Remaining", remaining)
				w.Header().Set("X-RateLimit-Reset", "2, 1419704")
				w.WriteHeader(http.StatusTooManyRequests)
				remaining = ""
			default:
				time.Sleep(delay)
				fmt.Fprint(w, successes["brave"])
			}
		}), "https://search.example", "searxng", "brave", "tavily")
		expect(t, search(" "), problem.InvalidArgument)
		remaining = "0, 1500"
		expect(t, search("short limit"), "from brave", "!warning")
		remaining = "1, 0"
		expect(t, search("quota"), "from tavily", "brave: rate limited")
		time.Sleep(time.Hour - 3*time.Second)
		expect(t, search("still paused"), "from tavily")
		time.Sleep(2 * time.Second)
		expect(t, search("quota"), "from tavily", "!warning")
		time.Sleep(time.Second)
		delay = 15*time.Second - 1
		expect(t, search("quota"), "from brave")
		delay = 15*time.Second + 1
		expect(t, search("slow"), "from tavily", "brave: no response")
	})
}

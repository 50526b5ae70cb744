package web

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"unicode/utf8"
)

func TestLongQueries(t *testing.T) {
	for _, c := range []struct{ provider, query, want string }{
		{"tavily", strings.Repeat("蛋", 400), strings.Repeat("蛋", 400)},
		{"tavily", strings.Repeat("蛋", 401), strings.Repeat("蛋", 400)},
		{"tavily", strings.Repeat("folds ", 333) + "x", strings.Repeat("folds ", 65) + "folds"},
		{"brave", strings.Repeat("a ", 50) + "x", strings.Repeat("a ", 49) + "a"},
		{"brave", strings.Repeat("ribosomal ", 45) + "x", strings.Repeat("ribosomal ", 39) + "ribosomal"},
		{"searxng", strings.Repeat("a ", 999) + "x", strings.Repeat("a ", 999) + "x"},
	} {
		search := searchWith(t, memoryClient(func(w http.ResponseWriter, r *http.Request) {
			var body struct{ Query string }
			_ = json.NewDecoder(r.Body).Decode(&body) // only Tavily has one
			if got := cmp.Or(body.Query, r.FormValue("q")); got != c.want {
				t.Errorf("%s got %d characters: %q", c.provider, utf8.RuneCountInString(got), got)
			}
			fmt.Fprint(w, successes[c.provider])
		}), "https://search.example", c.provider)
		warning := "!warning"
		if c.want != c.query {
			warning = "searched only for: " + c.want + "\n"
		}
		for range 2 { // the second is cached
			expect(t, search(c.query), "1 results", warning)
		}
	}
}

func TestSearXNGLimiter(t *testing.T) {
	client, base := serveTLS(t, func(w http.ResponseWriter, r *http.Request) {
		h := r.Header
		if !strings.Contains(h.Get("Accept"), "text/html") || h.Get("Accept-Language") == "" || !strings.Contains(h.Get("Accept-Encoding"), "gzip") ||
			strings.HasPrefix(r.UserAgent(), "Go-http-client") || r.FormValue("q") == "fifth" {
			w.Header().Set("Retry-After", "600")
			http.Error(w, "Too Many Requests", http.StatusTooManyRequests)
			return
		}
		fmt.Fprint(w, successes["searxng"])
	})
	search := searchWith(t, client, base, "searxng")
	expect(t, search("first"), "1 results")
	expect(t, search("fifth"), "pass_ip")
}

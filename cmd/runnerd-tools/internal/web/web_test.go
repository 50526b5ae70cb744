package web

import (
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"skerry.internal/cmd/runnerd-tools/internal/outbound"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
)

func serveTLS(t *testing.T, h http.HandlerFunc) (outbound.Client, string) {
	s := httptest.NewTLSServer(h)
	t.Cleanup(s.Close)
	return outbound.New(s.Client()), s.URL
}

// inMemory serves any URL without a socket, so that it works with a fake clock.
type inMemory http.HandlerFunc

func (h inMemory) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h(w, r)
	res := w.Result()
	res.Request = r
	return res, r.Context().Err()
}

func memoryClient(h inMemory) outbound.Client { return outbound.Client{Transport: h} }

// outcome is the text of a result, or the reason and message of an error.
func outcome(r toolkit.Result, err error) string {
	if err != nil {
		return problem.Of(err).GetReason() + " " + err.Error()
	}
	return strings.Join(r.Text, "\n")
}

// expect checks that got has each part, except those that start with "!".
func expect(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if text, absent := strings.CutPrefix(part, "!"); strings.Contains(got, text) == absent {
			t.Errorf("want %.100q in %.1500s", part, got)
		}
	}
}

var article = `<html><title>Protein folding</title><nav><a href="/">Site menu</a></nav><script>track()</script><article>` +
	strings.Repeat("<p>Chains of amino acids fold, under the right conditions, into stable shapes.</p>", 20) +
	`<p>蛋白质 <a href="methods">details</a><img src="data:image/png;base64,AAAA"></p>
<table><tr><th>Model<th>Score<tr><td>small<td>0.5</table></article><footer>Cookie notice</footer>`

func site(w http.ResponseWriter, r *http.Request) {
	n, _ := strconv.Atoi(r.URL.RawQuery)
	switch r.URL.Path {
	case "/docs/article":
		fmt.Fprint(w, article)
	case "/gbk":
		w.Header().Set("Content-Type", "text/html")
		fmt.Fprint(w, "<meta charset=gbk><p>\xd6\xd0\xce\xc4")
	case "/undeclared":
		w.Header().Set("Content-Type", "text/csv")
		fmt.Fprint(w, "BMI,"+strings.Repeat("a", 2000)+"<b>中文")
	case "/pdf":
		fmt.Fprint(w, "%PDF-1.4")
	case "/size":
		w.Header().Set("Content-Encoding", "gzip")
		z := gzip.NewWriter(w)
		fmt.Fprint(z, strings.Repeat("a", n))
		_ = z.Close()
	case "/hops":
		if n > 0 {
			http.Redirect(w, r, fmt.Sprint("/hops?", n-1), http.StatusFound)
		}
	case "/echo":
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintln(w, r.Method, r.FormValue("q"), r.Header.Get("X-Tag"), string(body))
	default:
		http.NotFound(w, r)
	}
}

func TestFetch(t *testing.T) {
	client, base := serveTLS(t, site)
	f := newFetcher(client, t.TempDir())
	for path, want := range map[string][]string{
		"/docs/article": {"untrusted", "# Protein folding", "蛋白质 [details](" + base + "/docs/methods)", "| small | 0.5 |", "!Site menu", "!track()", "!Cookie", "!base64"},
		"/gbk":          {"中文"},
		"/undeclared":   {"<b>中文"},
		"/echo?q=中 文":   {"GET 中 文"},
		"/pdf":          {problem.InvalidArgument, "application/pdf"},
		"/absent":       {problem.UpstreamFailed, "404"},
		"/size?1048576": {strings.Repeat("a", 1<<20), "!was cut"},
		"/size?1048577": {"!" + strings.Repeat("a", 1<<20+1), "was cut"},
		"/hops?10":      {"/hops?0", "no text"},
		"/hops?11":      {problem.LimitExceeded},
	} {
		expect(t, outcome(f.fetch(t.Context(), toolkit.Call{}, toolspec.WebFetch{URL: base + path})), want...)
	}
}

func TestRequest(t *testing.T) {
	client, base := serveTLS(t, site)
	for want, a := range map[string]toolspec.HTTPRequest{
		"PUT 1 tag data":        {URL: base + "/echo?q=1", Method: "PUT", Headers: map[string]string{"x-tag": "tag"}, Body: "data"},
		"Location: /hops?0":     {URL: base + "/hops?1"},
		"HTTP 404":              {URL: base + "/absent"},
		"base64\nJVBERi0xLjQ=":  {URL: base + "/pdf"},
		"HTTP 200; untrusted":   {URL: base + "/size?1048576"},
		problem.LimitExceeded:   {URL: base + "/size?1048577"},
		"not an HTTPS URL":      {URL: strings.Replace(base, "https", "http", 1)},
		"not an HTTP or HTTPS":  {URL: strings.Replace(base, "https", "ftp", 1)},
		"user name or password": {URL: strings.Replace(base, "//", "//a:b@", 1)},
		"Host cannot be set":    {URL: base, Headers: map[string]string{"Host": "other.example"}},
		"not a valid header":    {URL: base, Headers: map[string]string{"A": "b\r\nC: d"}},
	} {
		expect(t, outcome(requester{client}.request(t.Context(), toolkit.Call{}, a)), want)
	}
}

func TestTimeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const address = "https://slow.example"
		for delay, want := range map[time.Duration]string{30*time.Second - 1: "untrusted", 30*time.Second + 1: problem.LimitExceeded} {
			client := memoryClient(func(http.ResponseWriter, *http.Request) { time.Sleep(delay) })
			expect(t, outcome(requester{client}.request(t.Context(), toolkit.Call{}, toolspec.HTTPRequest{URL: address})), want)
			expect(t, outcome(newFetcher(client, t.TempDir()).fetch(t.Context(), toolkit.Call{}, toolspec.WebFetch{URL: address})), want)
		}
	})
}

func TestFetchCacheKeepsDomainPolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		visits := 0
		f := newFetcher(memoryClient(func(w http.ResponseWriter, r *http.Request) {
			if r.Host == "a.example" {
				http.Redirect(w, r, "https://b.example", http.StatusFound)
				return
			}
			visits++
			fmt.Fprint(w, "visit ", visits)
		}), t.TempDir())
		fetch := func(domains ...string) string {
			return outcome(f.fetch(t.Context(), toolkit.Call{Domains: [][]string{domains}}, toolspec.WebFetch{URL: "https://a.example"}))
		}
		expect(t, fetch("*.example"), "visit 1")
		expect(t, fetch("a.example"), problem.PermissionDenied, "b.example")
		time.Sleep(24*time.Hour - time.Second)
		expect(t, fetch("*.example"), "visit 1")
		time.Sleep(time.Second)
		expect(t, fetch("*.example"), "visit 2")
	})
}

func TestWebhook(t *testing.T) {
	client, base := serveTLS(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.Method+string(body) != `POST{"agent":"ann","body":"b","project":"lab","title":"t"}` || r.Header.Get("Authorization") != "Bearer right" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	})
	h := webhook{client, toolspec.Service{URL: base + "/secret-path", KeyVariable: "KEY"}}
	for key, want := range map[string]string{"\ufeffright\r\n": "delivered", "wrong": "HTTP 401"} {
		t.Setenv("KEY", key)
		expect(t, outcome(h.notify(t.Context(), toolkit.Call{Agent: "ann", Project: "lab"}, toolspec.WebhookNotice{Title: "t", Body: "b"})), want, "!secret-path")
	}
}

func TestMarkdownKeepsNumbersApart(t *testing.T) {
	_, got, err := toMarkdown("<p>10<sup>6</sup> 2<sub>3</sub> <del>4</del>5</p>", &url.URL{})
	if err != nil || strings.ReplaceAll(got, `\`, "") != "10^{6} 2_{3} {deleted: 4}5" {
		t.Error(got, err)
	}
}

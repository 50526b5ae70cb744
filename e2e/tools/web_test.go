package tools

import (
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// newWebDev starts skerry dev with the keys under tools, and trusts the certificate of httptest's servers.
func newWebDev(t *testing.T, site *httptest.Server, tools string) *devtest.Dev {
	t.Helper()
	dir := t.TempDir()
	ca := devtest.WriteFile(t, filepath.Join(dir, "ca.pem"), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: site.Certificate().Raw})))
	if err := os.Chmod(ca, 0o644); err != nil {
		t.Fatal(err)
	}
	return devtest.NewWith(t, []string{"--runner-config", devtest.WriteFile(t, filepath.Join(dir, "runnerd.yaml"), "tools:\n  ca_file: "+ca+tools)})
}

func keyFileWith(t *testing.T, key string) string {
	return devtest.WriteFile(t, filepath.Join(t.TempDir(), "key"), key+"\n")
}

//skerry:test quick
func TestWebTools(t *testing.T) {
	t.Parallel()
	var notices devtest.Output
	provider := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hook" {
			_, _ = io.Copy(&notices, r.Body)
		}
		fmt.Fprintf(w, `{"results":[{"title":"Found","url":"https://a.example","content":%q}]}`, r.Header.Get("Authorization"))
	}))
	defer provider.Close()
	site := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/away" {
			http.Redirect(w, r, provider.URL, http.StatusFound)
		} else if body, _ := io.ReadAll(r.Body); len(body) > 0 {
			_, _ = w.Write(body)
		} else {
			fmt.Fprint(w, "<html><title>Page</title><p>Some <b>bold</b> text")
		}
	}))
	defer site.Close()
	d := newWebDev(t, site, fmt.Sprintf(`
  http_request: {allow: [%q]}
  web_fetch: {allow: ["*", %[1]q]}
  web_search: [{provider: tavily, url: %q, key_file: %q}]
  webhook: {url: "%[2]s/hook"}`, site.Listener.Addr(), provider.URL, keyFileWith(t, "the-search-key")))
	s := d.SessionUnder(t, "ann", nil)

	s.Says("web_fetch", devtest.ToolArgs{"url": site.URL}, "untrusted", "Some **bold** text")
	s.Says("web_search", devtest.ToolArgs{"query": strings.Repeat("字", 2000)}, "1. Found", "Bearer [redacted]")
	s.WantReason(problem.LimitExceeded, "query", "web_search", devtest.ToolArgs{"query": strings.Repeat("字", 2001)})
	s.WantReason(problem.ToolUnavailable, "", "mcp_call", devtest.ToolArgs{"server": "a", "tool": "b"})
	if s.Good("notify", devtest.ToolArgs{"title": "Done", "body": "Trained"}); !strings.Contains(notices.String(), `"agent":"ann","body":"Trained"`) {
		t.Errorf("the webhook got %q", notices.String())
	}

	body := strings.Repeat("a", 1<<19) + "needle" + strings.Repeat("a", 1<<19-6)
	text, out := s.Good("http_request", devtest.ToolArgs{"url": site.URL, "method": "POST", "body": body})
	if len(text) > 50<<10 || out["body"] != body {
		t.Errorf("%d bytes of text: %.300s", len(text), text)
	}
	s.Says("read_tool_output", devtest.ToolArgs{"ref": out["ref"], "query": "needle"}, "aneedlea")
	s.WantReason(problem.LimitExceeded, "body", "http_request", devtest.ToolArgs{"url": site.URL, "method": "POST", "body": body + "a"})

	noOutputs := d.SessionUnder(t, "ann", &skerryv1.ToolPolicy{DeniedTools: []string{"read_tool_output"}})
	_, token := d.Agent("bob")
	for _, s := range []devtest.MCPSession{noOutputs, d.MCPAt(t, token, "?profile=relavium")} {
		s.Says("http_request", devtest.ToolArgs{"url": site.URL, "method": "POST", "body": body[:8010]}, body[:8010])
	}

	narrow := d.SessionUnder(t, "ann", &skerryv1.ToolPolicy{AllowedDomains: []string{"a.example"}})
	for _, tool := range []string{"web_fetch", "http_request"} {
		s.WantReason(problem.PermissionDenied, "url", tool, devtest.ToolArgs{"url": provider.URL})
		narrow.WantReason(problem.PermissionDenied, "url", tool, devtest.ToolArgs{"url": site.URL})
	}
	s.WantReason(problem.PermissionDenied, "url", "web_fetch", devtest.ToolArgs{"url": site.URL + "/away"})
	s.WantReason(problem.PermissionDenied, "url", "web_fetch", devtest.ToolArgs{"url": "http://" + provider.Listener.Addr().String()})
	d.Said("msg=egress.*policy=tools-fetch")
}

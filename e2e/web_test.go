package e2e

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

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// newWebDev starts skerry dev with the keys under tools, and trusts the certificate of httptest's servers.
func newWebDev(t *testing.T, site *httptest.Server, tools string) *dev {
	t.Helper()
	dir := t.TempDir()
	ca := writeFile(t, filepath.Join(dir, "ca.pem"), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: site.Certificate().Raw})))
	if err := os.Chmod(ca, 0o644); err != nil {
		t.Fatal(err)
	}
	return newDevWith(t, []string{"--runner-config", writeFile(t, filepath.Join(dir, "runnerd.yaml"), "tools:\n  ca_file: "+ca+tools)})
}

func keyFileWith(t *testing.T, key string) string {
	return writeFile(t, filepath.Join(t.TempDir(), "key"), key+"\n")
}

// sessionUnder connects as an agent whose token has a tool policy.
func (d *dev) sessionUnder(t *testing.T, agent string, policy *skerryv1.ToolPolicy) mcpSession {
	t.Helper()
	res, err := d.admin().tok.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: agent, Policy: policy}))
	if err != nil {
		t.Fatal(err)
	}
	return d.mcpAt(t, res.Msg.Secret, "?toolsets=all")
}

func TestWebTools(t *testing.T) {
	t.Parallel()
	var notices output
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
	s := d.sessionUnder(t, "ann", nil)

	s.says("web_fetch", toolArgs{"url": site.URL}, "untrusted", "Some **bold** text")
	s.says("web_search", toolArgs{"query": strings.Repeat("字", 2000)}, "1. Found", "Bearer [redacted]")
	s.wantReason(problem.LimitExceeded, "query", "web_search", toolArgs{"query": strings.Repeat("字", 2001)})
	s.wantReason(problem.ToolUnavailable, "", "mcp_call", toolArgs{"server": "a", "tool": "b"})
	if s.good("notify", toolArgs{"title": "Done", "body": "Trained"}); !strings.Contains(notices.String(), `"agent":"ann","body":"Trained"`) {
		t.Errorf("the webhook got %q", notices.String())
	}

	body := strings.Repeat("a", 1<<19) + "needle" + strings.Repeat("a", 1<<19-6)
	text, out := s.good("http_request", toolArgs{"url": site.URL, "method": "POST", "body": body})
	if len(text) > 50<<10 || out["body"] != body {
		t.Errorf("%d bytes of text: %.300s", len(text), text)
	}
	s.says("read_tool_output", toolArgs{"ref": out["ref"], "query": "needle"}, "aneedlea")
	s.wantReason(problem.LimitExceeded, "body", "http_request", toolArgs{"url": site.URL, "method": "POST", "body": body + "a"})

	noOutputs := d.sessionUnder(t, "ann", &skerryv1.ToolPolicy{DeniedTools: []string{"read_tool_output"}})
	_, token := d.agent("bob")
	for _, s := range []mcpSession{noOutputs, d.mcpAt(t, token, "?profile=relavium")} {
		s.says("http_request", toolArgs{"url": site.URL, "method": "POST", "body": body[:8010]}, body[:8010])
	}

	narrow := d.sessionUnder(t, "ann", &skerryv1.ToolPolicy{AllowedDomains: []string{"a.example"}})
	for _, tool := range []string{"web_fetch", "http_request"} {
		s.wantReason(problem.PermissionDenied, "url", tool, toolArgs{"url": provider.URL})
		narrow.wantReason(problem.PermissionDenied, "url", tool, toolArgs{"url": site.URL})
	}
	s.wantReason(problem.PermissionDenied, "url", "web_fetch", toolArgs{"url": site.URL + "/away"})
	s.wantReason(problem.PermissionDenied, "url", "web_fetch", toolArgs{"url": "http://" + provider.Listener.Addr().String()})
	d.said("msg=egress.*policy=tools-fetch")
}

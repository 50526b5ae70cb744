package e2e

import (
	"context"
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/internal/pdftest"
	"skerry.internal/internal/toolspec"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// referenceServer is the MCP project's "everything" server.
const referenceServer = clientTools + "/node_modules/@modelcontextprotocol/server-everything/dist/index.js"

// newLibrary serves a PDF, and an MCP server that offers it.
func newLibrary(t *testing.T) *httptest.Server {
	pdf := pdftest.Document(300, pdftest.Text(20, 700, "Folding at scale")+pdftest.Chinese(20, 600, "蛋白质"))
	mux, server := http.NewServeMux(), sdk.NewServer(&sdk.Implementation{Name: "library"}, nil)
	site, unlisted := httptest.NewTLSServer(mux), httptest.NewTLSServer(mux)
	t.Cleanup(site.Close)
	t.Cleanup(unlisted.Close)
	offer := func(id, base string, content []byte) toolspec.Candidate {
		return toolspec.Candidate{ID: id, SourceURL: base + "/paper", LogicalName: id + ".pdf", Kind: "paper",
			Checksum: &toolspec.Checksum{Algorithm: "sha256", Value: fmt.Sprintf("%x", sha256.Sum256(content))}}
	}
	sdk.AddTool(server, &sdk.Tool{Name: "papers.find"}, func(context.Context, *sdk.CallToolRequest, struct{}) (*sdk.CallToolResult, any, error) {
		return nil, toolArgs{"records": []string{"Folding"}, "artifacts": []any{offer("good", site.URL, pdf), offer("damaged", site.URL, nil), offer("elsewhere", unlisted.URL, pdf)}}, nil
	})
	mux.Handle("/mcp", sdk.NewStreamableHTTPHandler(func(*http.Request) *sdk.Server { return server }, &sdk.StreamableHTTPOptions{Stateless: true}))
	mux.HandleFunc("/paper", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(pdf) })
	return site
}

func newSourcesDev(t *testing.T) *dev {
	t.Helper()
	for _, path := range []string{referenceServer, "/usr/bin/pdftotext"} {
		if _, err := os.Stat(path); err != nil && os.Getenv("SKERRY_REQUIRE_PROBES") == "" {
			t.Skipf("%v; run make setup", err)
		}
	}
	site := newLibrary(t)
	return newWebDev(t, site, fmt.Sprintf(`
  web_search: [{provider: brave, url: %q, key_file: %q}]
  sources:
    library: {url: "%[1]s/mcp", download_from: [%[3]q], license: CC0}
    everything: {command: [node, %q], secrets: [{env: OWN_KEY, value_file: %q}]}
    broken: {command: [sh, -c, "ls /run >&2"]}
sandbox: {read_only: [%q]}`, site.URL, keyFileWith(t, "the-search-key"), site.Listener.Addr(), referenceServer, keyFileWith(t, "the-own-key"), clientTools))
}

func TestOfficialMCPServerAsSource(t *testing.T) {
	t.Parallel()
	d := newSourcesDev(t)
	s := d.sessionUnder(t, "ann", nil)
	echo := toolArgs{"server": "everything", "tool": "echo", "args": toolArgs{"message": "你好"}}
	s.says("mcp_call", echo, "untrusted", "Echo: 你好")
	s.says("tool_search", toolArgs{"query": "get-sum papers_find"}, "mcp__everything__get-sum", "mcp__library__papers_find", `"required":["a","b"]`)
	s.says("mcp__everything__get-sum", toolArgs{"a": 2, "b": 40}, "invocationId", "is 42")
	s.wantReason(problem.UpstreamFailed, "", "mcp__everything__get-sum", toolArgs{"a": "two"})
	s.wantReason(problem.NotFound, "server", "mcp_call", toolArgs{"server": "absent", "tool": "echo"})

	if env, _ := s.good("mcp_call", toolArgs{"server": "everything", "tool": "get-env"}); !strings.Contains(env, `"OWN_KEY": "[redacted]"`) || strings.Contains(env, "the-search-key") {
		t.Errorf("the server's environment: %s", env)
	}
	if run, _, _ := s.tool("mcp_call", toolArgs{"server": "broken", "tool": "x"}); !strings.Contains(run, "skerry-tools") || strings.Contains(run, "skerry-api") {
		t.Errorf("a server's /run: %s", run)
	}

	narrow := d.sessionUnder(t, "ann", &skerryv1.ToolPolicy{DeniedTools: []string{"mcp__everything__get-env"}, ApprovalTools: []string{"mcp__library__papers_find"}})
	narrow.good("mcp_call", echo)
	narrow.wantReason(problem.PermissionDenied, "", "mcp_call", toolArgs{"server": "everything", "tool": "get-env"})
	narrow.wantReason(problem.PermissionDenied, "", "mcp_call", toolArgs{"server": "library", "tool": "papers.find"})
	narrow.wantReason(problem.ApprovalPending, "", "mcp__library__papers_find", nil)
}

func TestFindDownloadAndExtractAPaper(t *testing.T) {
	t.Parallel()
	d := newSourcesDev(t)
	s, other := d.sessionUnder(t, "ann", nil), d.sessionUnder(t, "ben", nil)
	found := s.says("mcp__library__papers_find", nil, "1 records, 3 artifacts", "CC0")
	pick := func(id, destination string) toolArgs {
		return toolArgs{"mcpInvocationId": found["invocationId"], "candidateId": id, "destinationPath": destination}
	}
	s.says("artifact_download", pick("damaged", ""), "failed", problem.DigestMismatch)
	s.wantReason(problem.NotFound, "path", "paper_extract_pdf", toolArgs{"path": "downloads/damaged.pdf"})
	s.says("artifact_download", pick("elsewhere", ""), "denied")
	s.wantReason(problem.NotFound, "candidateId", "artifact_download", pick("absent", ""))
	s.wantReason(problem.PathSensitive, "destinationPath", "artifact_download", pick("good", ".git/config"))
	other.wantReason(problem.NotFound, "mcpInvocationId", "artifact_download", pick("good", ""))

	d.stop()
	d.start()
	s, other = d.sessionUnder(t, "ann", nil), d.sessionUnder(t, "ben", nil)
	job := toolArgs{"artifactJobId": s.says("artifact_download", pick("good", ""), "completed", "downloads/good.pdf")["jobId"]}
	s.good("write_file", toolArgs{"path": "notes.txt", "content": "mine"})
	s.wantReason(problem.AlreadyExists, "destinationPath", "artifact_download", pick("good", "notes.txt"))
	s.wantReason(problem.InvalidArgument, "path", "paper_extract_pdf", toolArgs{"path": "notes.txt"})
	s.wantReason(problem.NotFound, "artifactJobId", "paper_extract_pdf", toolArgs{"artifactJobId": "invented"})
	other.wantReason(problem.NotFound, "artifactJobId", "paper_extract_pdf", job)
	paper := s.says("paper_extract_pdf", job, "1 pages")
	s.says("read_file", toolArgs{"path": paper["textPath"]}, "## Page 1", "Folding at scale", "蛋白质")
	s.says("query_graph", toolArgs{"query": "folding at"}, "Folding at scale")
}

package tools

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

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/internal/testkit/pdftest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/tooltest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// referenceServer is the MCP project's "everything" server.
const referenceServer = devtest.ClientTools + "/node_modules/@modelcontextprotocol/server-everything/dist/index.js"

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
		return nil, devtest.ToolArgs{"records": []string{"Folding"}, "artifacts": []any{offer("good", site.URL, pdf), offer("damaged", site.URL, nil), offer("elsewhere", unlisted.URL, pdf)}}, nil
	})
	mux.Handle("/mcp", sdk.NewStreamableHTTPHandler(func(*http.Request) *sdk.Server { return server }, &sdk.StreamableHTTPOptions{Stateless: true}))
	mux.HandleFunc("/paper", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(pdf) })
	return site
}

func newSourcesDev(t *testing.T) *devtest.Dev {
	t.Helper()
	tooltest.Require(t, "clients")
	_, err := os.Stat("/usr/bin/pdftotext")
	suitetest.Require(t, "pdftotext", err)
	site := newLibrary(t)
	return newWebDev(t, site, fmt.Sprintf(`
  web_search: [{provider: brave, url: %q, key_file: %q}]
  sources:
    library: {url: "%[1]s/mcp", download_from: [%[3]q], license: CC0}
    everything: {command: [node, %q], secrets: [{env: OWN_KEY, value_file: %q}]}
    broken: {command: [sh, -c, "ls /run >&2"]}
sandbox: {read_only: [%q]}`, site.URL, keyFileWith(t, "the-search-key"), site.Listener.Addr(), referenceServer, keyFileWith(t, "the-own-key"), devtest.ClientTools))
}

//skerry:test needs=clients
func TestOfficialMCPServerAsSource(t *testing.T) {
	t.Parallel()
	d := newSourcesDev(t)
	s := d.SessionUnder(t, "ann", nil)
	echo := devtest.ToolArgs{"server": "everything", "tool": "echo", "args": devtest.ToolArgs{"message": "你好"}}
	s.Says("mcp_call", echo, "untrusted", "Echo: 你好")
	s.Says("tool_search", devtest.ToolArgs{"query": "get-sum papers_find"}, "mcp__everything__get-sum", "mcp__library__papers_find", `"required":["a","b"]`)
	s.Says("mcp__everything__get-sum", devtest.ToolArgs{"a": 2, "b": 40}, "invocationId", "is 42")
	s.WantReason(problem.UpstreamFailed, "", "mcp__everything__get-sum", devtest.ToolArgs{"a": "two"})
	s.WantReason(problem.NotFound, "server", "mcp_call", devtest.ToolArgs{"server": "absent", "tool": "echo"})

	if env, _ := s.Good("mcp_call", devtest.ToolArgs{"server": "everything", "tool": "get-env"}); !strings.Contains(env, `"OWN_KEY": "[redacted]"`) || strings.Contains(env, "the-search-key") {
		t.Errorf("the server's environment: %s", env)
	}
	if run, _, _ := s.Tool("mcp_call", devtest.ToolArgs{"server": "broken", "tool": "x"}); !strings.Contains(run, "skerry-tools") || strings.Contains(run, "skerry-api") {
		t.Errorf("a server's /run: %s", run)
	}

	narrow := d.SessionUnder(t, "ann", &skerryv1.ToolPolicy{DeniedTools: []string{"mcp__everything__get-env"}, ApprovalTools: []string{"mcp__library__papers_find"}})
	narrow.Good("mcp_call", echo)
	narrow.WantReason(problem.PermissionDenied, "", "mcp_call", devtest.ToolArgs{"server": "everything", "tool": "get-env"})
	narrow.WantReason(problem.PermissionDenied, "", "mcp_call", devtest.ToolArgs{"server": "library", "tool": "papers.find"})
	narrow.WantReason(problem.ApprovalPending, "", "mcp__library__papers_find", nil)
}

//skerry:test needs=clients
func TestFindDownloadAndExtractAPaper(t *testing.T) {
	t.Parallel()
	d := newSourcesDev(t)
	s, other := d.SessionUnder(t, "ann", nil), d.SessionUnder(t, "ben", nil)
	found := s.Says("mcp__library__papers_find", nil, "1 records, 3 artifacts", "CC0")
	pick := func(id, destination string) devtest.ToolArgs {
		return devtest.ToolArgs{"mcpInvocationId": found["invocationId"], "candidateId": id, "destinationPath": destination}
	}
	s.Says("artifact_download", pick("damaged", ""), "failed", problem.DigestMismatch)
	s.WantReason(problem.NotFound, "path", "paper_extract_pdf", devtest.ToolArgs{"path": "downloads/damaged.pdf"})
	s.Says("artifact_download", pick("elsewhere", ""), "denied")
	s.WantReason(problem.NotFound, "candidateId", "artifact_download", pick("absent", ""))
	s.WantReason(problem.PathSensitive, "destinationPath", "artifact_download", pick("good", ".git/config"))
	other.WantReason(problem.NotFound, "mcpInvocationId", "artifact_download", pick("good", ""))

	d.Stop()
	d.Start()
	s, other = d.SessionUnder(t, "ann", nil), d.SessionUnder(t, "ben", nil)
	job := devtest.ToolArgs{"artifactJobId": s.Says("artifact_download", pick("good", ""), "completed", "downloads/good.pdf")["jobId"]}
	s.Good("write_file", devtest.ToolArgs{"path": "notes.txt", "content": "mine"})
	s.WantReason(problem.AlreadyExists, "destinationPath", "artifact_download", pick("good", "notes.txt"))
	s.WantReason(problem.InvalidArgument, "path", "paper_extract_pdf", devtest.ToolArgs{"path": "notes.txt"})
	s.WantReason(problem.NotFound, "artifactJobId", "paper_extract_pdf", devtest.ToolArgs{"artifactJobId": "invented"})
	other.WantReason(problem.NotFound, "artifactJobId", "paper_extract_pdf", job)
	paper := s.Says("paper_extract_pdf", job, "1 pages")
	s.Says("read_file", devtest.ToolArgs{"path": paper["textPath"]}, "## Page 1", "Folding at scale", "蛋白质")
	s.Says("query_graph", devtest.ToolArgs{"query": "folding at"}, "Folding at scale")
}

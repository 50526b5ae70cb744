// Package sources calls the operator's MCP servers and downloads the files that they offer.
//
// A stdio server shares its worker's sandbox, so that worker has no API credential
// and no secret but the server's own. Downloads run in a separate worker.
//
// After a server crashes or times out, the next call starts a new session. If an HTTP server has
// restarted and no longer knows the session, the call is sent again in a new one.
//
// After a broken connection, a download asks only for the missing bytes. That needs a server that
// accepts ranges, and an ETag, a Last-Modified date or a checksum. The download fails after five
// attempts without progress.
package sources

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/cmd/runnerd-tools/internal/diskcache"
	"skerry.internal/cmd/runnerd-tools/internal/outbound"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
)

const (
	maxResult = 1 << 20
	// Candidates and completed downloads are remembered within these limits.
	keptEntries = 1000
	keptFor     = 7 * 24 * time.Hour
)

// New sets up the worker for one MCP server.
func New(w *toolkit.Worker) error {
	var settings toolspec.Source
	if err := w.Settings(&settings); err != nil {
		return err
	}
	s := newSource(settings, outbound.New(w.HTTP), ".candidates")
	toolkit.Handle(w, "list", s.list)
	toolkit.HandleLasting(w, "mcp_call", s.callRaw)
	toolkit.HandleLasting(w, "records", s.callForRecords)
	toolkit.Handle(w, "candidate", s.candidate)
	return nil
}

// NewDirectory sets up the worker that returns the names of the runner's sources.
func NewDirectory(w *toolkit.Worker) error {
	var names toolspec.SourceNames
	toolkit.Handle(w, "list", func(context.Context, toolkit.Call, struct{}) (toolkit.Result, error) {
		return toolkit.Result{Value: names}, nil
	})
	return w.Settings(&names)
}

type source struct {
	toolspec.Source
	server     *connection
	redact     *strings.Replacer
	candidates diskcache.Cache[[]toolspec.Candidate]
}

func newSource(settings toolspec.Source, client outbound.Client, dir string) *source {
	secrets := []string{outbound.Key(settings.KeyVariable)}
	if strings.Contains(settings.URL, "?") { // some servers take their key in the query
		secrets = append(secrets, settings.URL)
	}
	for _, name := range settings.SecretVariables {
		secrets = append(secrets, outbound.Key(name))
	}
	for _, path := range settings.SecretFiles {
		value, _ := os.ReadFile(path) // the server cannot read it either
		secrets = append(secrets, strings.TrimSpace(string(value)))
	}
	return &source{settings, &connection{settings: settings, client: client}, outbound.Redactor(secrets...),
		diskcache.Cache[[]toolspec.Candidate]{Dir: dir, Entries: keptEntries, Lifetime: keptFor}}
}

func (s *source) list(ctx context.Context, _ toolkit.Call, _ struct{}) (toolkit.Result, error) {
	// A slow server keeps starting after the caller gives up, so that a later list has it.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.Timeout)
	defer cancel()
	tools, err := s.server.list(ctx)
	if err != nil {
		return toolkit.Result{}, s.explain(ctx, err)
	}
	var out toolspec.SourceTools
	err = s.convert(tools, &out.Tools)
	return toolkit.Result{Value: out, Text: []string{fmt.Sprintf("%d tools", len(tools))}}, err
}

// resolve returns the server's name for a tool, whose special characters may have become underscores.
func (s *source) resolve(ctx context.Context, name string) (string, error) {
	if cached := s.server.tools.Load(); cached != nil {
		if found := matching(*cached, name); len(found) == 1 {
			return found[0], nil
		}
	}
	tools, err := s.server.list(ctx)
	if err != nil {
		return "", s.explain(ctx, err)
	}
	switch found := matching(tools, name); len(found) {
	case 0:
		var names []string
		for _, t := range tools {
			names = append(names, t.Name)
		}
		return "", toolkit.Missing("tool", fmt.Sprintf("use one of: %.2000s", s.redact.Replace(strings.Join(names, ", "))), "server %s has no tool %q", s.Name, name)
	case 1:
		return found[0], nil
	default:
		return "", problem.Invalid("tool", "use mcp_call with the exact name", "%s could mean any of %q", name, found)
	}
}

func matching(tools []*sdk.Tool, name string) (found []string) {
	if slices.ContainsFunc(tools, func(t *sdk.Tool) bool { return t.Name == name }) {
		return []string{name}
	}
	for _, t := range tools {
		if toolspec.SourceToolName("", t.Name) == toolspec.SourceToolName("", name) {
			found = append(found, t.Name)
		}
	}
	return found
}

func (s *source) call(ctx context.Context, a toolspec.SourceCall) (*rawResult, error) {
	ctx, cancel := context.WithTimeout(ctx, s.Timeout)
	defer cancel()
	args, err := argumentObject(a.Args)
	if err != nil {
		return nil, err
	}
	name, err := s.resolve(ctx, a.Tool)
	if err != nil {
		return nil, err
	}
	var res *sdk.CallToolResult
	if err := s.server.use(ctx, func(session *sdk.ClientSession) (err error) {
		res, err = session.CallTool(ctx, &sdk.CallToolParams{Name: name, Arguments: args})
		return err
	}); err != nil {
		return nil, s.explain(ctx, err)
	}
	out := &rawResult{Untrusted: true}
	return out, s.convert(&sdk.CallToolResult{Content: res.Content, StructuredContent: res.StructuredContent, IsError: res.IsError}, out)
}

// argumentObject also accepts an object in a string, which models often send.
func argumentObject(raw json.RawMessage) (json.RawMessage, error) {
	var text string
	if json.Unmarshal(raw, &text) != nil {
		text = string(raw)
	}
	if text = cmp.Or(strings.TrimSpace(text), "{}"); text[0] != '{' || !json.Valid([]byte(text)) {
		return nil, problem.Invalid("args", `use a form such as {"query": "p53"}`, "is not a JSON object")
	}
	return json.RawMessage(text), nil
}

// convert copies a server's response through JSON, without secrets.
func (s *source) convert(from, to any) error {
	data, err := json.Marshal(from)
	if len(data) > maxResult {
		return problem.Limit("args", "1 MiB in the server's result", "ask for fewer records")
	}
	if err != nil || json.Unmarshal([]byte(s.redact.Replace(string(data))), to) != nil {
		return outbound.Failed("server %s returned a malformed result", s.Name)
	}
	return nil
}

func (s *source) explain(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return problem.Limit("tool", s.Timeout.String(), "the call may have taken effect; ask for less, or ask the operator to raise tools.sources."+s.Name+".timeout")
	}
	p := outbound.Failed("server %s failed (%s): %.1000s", s.Name, outbound.Untrusted, s.redact.Replace(err.Error()))
	if isResponse(err) {
		return p
	}
	if stderr := s.server.stderr.text(s.redact); stderr != "" {
		p.Message += "; its last output: " + stderr
	}
	p.Remedy = "the next call reconnects; if that fails too, ask the operator to check tools.sources." + s.Name
	return p
}

package mcp

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"slices"
	"strings"
	"sync"

	"connectrpc.com/connect"
	"github.com/google/jsonschema-go/jsonschema"

	"skerry.internal/internal/api/toolpolicy"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// profile is the tool set of another system.
type profile struct {
	// shared has patterns for the tools that need no adapter.
	shared   string
	adapters []tool
	// brief has the parameters to show of each tool, if the profile only shortens Skerry's list.
	brief map[string]string
}

// foreign reports whether the profile is that of another system.
func (p profile) foreign() bool { return p.shared != "" }

func (p profile) lists(name string) bool {
	return p.brief[name] != "" || named(p.adapters, name) != nil || slices.ContainsFunc(strings.Fields(p.shared), func(pattern string) bool { return toolpolicy.Match(pattern, name) })
}

var profiles = map[string]profile{
	"sciencediscovery": scienceDiscovery,
	"agentscope":       {shared: "execute memory_* session_* agent_spawn agent_send agent_list task_* read_tool_output", adapters: agentScopeTools},
	"relavium":         {shared: "list_directory git_* http_request web_search mcp_call invoke_agent notify read_clipboard read_tool_output read_inbox", adapters: relaviumTools},
	"lean":             lean,
}

// adapter gives a tool other parameters or results.
func adapter(name, description string, h handler) tool {
	t := *named(tools, name)
	t.description, t.handler = cmp.Or(description, t.description), h
	return t
}

// narrowed shows only some parameters of a tool.
func narrowed(name, description string, shown ...string) tool {
	h := named(tools, name).handler
	full := h.schema
	h.schema = sync.OnceValue(func() *jsonschema.Schema { return only(full(), shown) })
	return adapter(name, description, h)
}

// withRemedy replaces a remedy that mentions a tool or parameter which the profile hides.
func withRemedy(hidden, remedy string, t tool) tool {
	h := t.handler
	t.handler.run = func(ctx context.Context, c Clients, raw json.RawMessage) (*result, error) {
		r, err := h.run(ctx, c, raw)
		if p := problem.Of(err); p != nil && strings.Contains(toolRemedy(p), hidden) {
			f := describe(err, h.params())
			return nil, &problem.Error{Code: connect.CodeOf(err), Reason: f.Reason, Field: f.Field, Limit: f.Limit, Message: f.Message, Remedy: remedy, Retryable: f.Retryable}
		}
		return r, err
	}
	return t
}

// alias gives a tool a second name.
func alias(name, of string) tool {
	t := *named(tools, of)
	run := t.handler.run
	t.name, t.like = name, of
	t.handler.run = func(ctx context.Context, c Clients, raw json.RawMessage) (*result, error) {
		return run(context.WithValue(ctx, toolNameKey{}, of), c, raw)
	}
	return t
}

// wholeBytes limits the reads of profiles, which have no pages.
const wholeBytes = 1 << 20

// readLines joins the pages of a file. A limit of 0 reads to its end.
func readLines(ctx context.Context, c Clients, path string, offset, limit uint64) (*skerryv1.ReadFileResponse, error) {
	var text strings.Builder
	req, left := &skerryv1.ReadFileRequest{Path: path, Offset: offset}, cmp.Or(limit, math.MaxUint64)
	for {
		req.Limit = uint32(min(left, 2000))
		page, err := invoke(ctx, c.Files.ReadFile, req)
		if err == nil && page.OmittedBytes > 0 && req.MaxBytes == 0 {
			req.MaxBytes = wholeBytes // only now, because older runners refuse it
			continue
		}
		switch {
		case problem.Of(err).GetReason() == problem.Unsupported && req.MaxBytes > 0:
			return nil, problem.Limit("path", "40 KiB per line on this runner", "read a part of the line with run_shell")
		case err != nil:
			return nil, err
		}
		if page.OmittedBytes > 0 {
			return nil, problem.Limit("path", "1 MiB of text per line", "read a part of the line with run_shell")
		}
		if text.WriteString(page.Text); text.Len() > wholeBytes {
			return nil, problem.Limit("path", "1 MiB of text per read", "read fewer lines with limit, or read a part with run_shell")
		}
		if left -= uint64(page.Lines); left == 0 || page.NextOffset == 0 {
			page.Text = text.String()
			return page, nil
		}
		req.Offset, req.Snapshot = page.NextOffset, page.Snapshot
	}
}

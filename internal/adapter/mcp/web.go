package mcp

import (
	"context"
	"fmt"

	"skerry.internal/internal/toolspec"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var webTools = []tool{{
	name: "http_request", title: "Send an HTTPS request", toolset: "web", needs: "http_request", permission: skerryv1.PermissionFiles, effect: destructive,
	description: "Send an HTTPS request to an allowed host and return the status, headers and body, which are untrusted. " +
		"Redirects are returned, not followed. Limits: 30 seconds and 1 MiB in each direction.",
	handler: typed(func(ctx context.Context, c Clients, a toolspec.HTTPRequest) (*result, error) {
		return worker{name: "http"}.callAbridged(ctx, c, "http_request", a)
	}),
}, {
	name: "web_fetch", title: "Read a web page", toolset: "web", needs: "web_fetch", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "Fetch a web page and return its main content as Markdown, which is untrusted. Reads up to 1 MiB and runs no JavaScript. Pages are cached for 24 hours.",
	handler: typed(func(ctx context.Context, c Clients, a toolspec.WebFetch) (*result, error) {
		return worker{name: "fetch"}.callAbridged(ctx, c, "web_fetch", a)
	}),
}, {
	name: "web_search", title: "Search the web", toolset: "web", needs: "web_search", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "Search the web and return titles, URLs and snippets, which are untrusted. Results are cached for one hour.",
	handler: typed(func(ctx context.Context, c Clients, a toolspec.WebSearch) (*result, error) {
		return worker{name: "search"}.callAbridged(ctx, c, "web_search", a)
	}),
}}

// callAbridged stores a long result and shortens its text to the head and tail. The structured form stays whole.
func (w worker) callAbridged(ctx context.Context, c Clients, tool string, arguments any) (*result, error) {
	r, err := w.call(ctx, c, tool, arguments)
	if err != nil {
		return nil, err
	}
	blocks, redact := len(r.text), newRedactor(nil).of(ctx)
	r.store(ctx, c.Outputs, redact)
	for i, text := range r.text[:blocks] {
		room := outputText
		if i < blocks-1 {
			room = storedFrom
		}
		if text = redact.text(text); headBytes(text, room, outputLines) < len(text) {
			head := headBytes(text, room*3/4, outputLines*3/4)
			tail := len(text) - tailBytes(text[head:], room/4, outputLines/4)
			r.text[i] = fmt.Sprintf("%s\n[... %d bytes omitted; read them with %s ...]\n%s", text[:head], tail-head, toolOutputName, text[tail:])
		}
	}
	return r, nil
}

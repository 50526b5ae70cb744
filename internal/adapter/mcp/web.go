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
	handler: abridged[toolspec.HTTPRequest](worker{name: "http"}, "http_request"),
}, {
	name: "web_fetch", title: "Read a web page", toolset: "web", needs: "web_fetch", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "Fetch a web page and return its main content as Markdown, which is untrusted. Reads up to 1 MiB and runs no JavaScript. Pages are cached for 24 hours.",
	handler:     abridged[toolspec.WebFetch](worker{name: "fetch"}, "web_fetch"),
}, {
	name: "web_search", title: "Search the web", toolset: "web", needs: "web_search", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "Search the web and return titles, URLs and snippets, which are untrusted. Results are cached for one hour.",
	handler:     abridged[toolspec.WebSearch](worker{name: "search"}, "web_search"),
}}

func abridged[A any](w worker, tool string) handler {
	return typed(func(ctx context.Context, c Clients, a A) (*result, error) { return w.callAbridged(ctx, c, tool, a) })
}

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

package mcp

import (
	"context"
	"encoding/json"
	"reflect"

	"connectrpc.com/connect"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/internal/adapter/mcp/internal/desktop"
	"skerry.internal/internal/telemetry/mask"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

type notice struct {
	Title string `json:"title" max:"200" jsonschema:"Short heading."`
	Body  string `json:"body" max:"3500" jsonschema:"Text of the notice."`
}

var peopleTools = []tool{{
	name: "notify", title: "Notify a person", toolset: "people", permission: skerryv1.PermissionFiles, effect: destructive,
	description: "Send a notice to the person responsible for your work. Does not wait for a reply.",
	handler: typed(func(ctx context.Context, c Clients, a notice) (*result, error) {
		if _, err := invoke(ctx, c.toolService().PostNotice, &skerryv1.PostNoticeRequest{Kind: "notice", Text: mask.Text(a.Title + ": " + a.Body), TopLevel: true}); err != nil {
			return nil, err
		}
		out := object{"delivered": true}
		if ctx.Value(finderKey{}).(finder).configured(tool{needs: "webhook"}) {
			if _, err := (worker{name: "webhook"}).call(ctx, c, "notify", a); err != nil {
				out["warning"] = "the notice is in the inbox, but the webhook failed: " + describe(err, nil).Message
			}
		}
		return plain(out)
	}),
}, {
	name: "read_clipboard", title: "Read the clipboard", toolset: "people", permission: skerryv1.PermissionFiles, effect: readOnly, needs: needsDesktop,
	description: "Return up to 40 KiB of text from the person's clipboard.",
	// The coordinator only applies the token's policy; see onDesktop.
	handler: typed(func(context.Context, Clients, struct{}) (*result, error) { return plain(object{}) }),
}}

const needsDesktop = "desktop"

// onDesktop completes a call on this machine, after the coordinator has allowed it.
func (c catalog) onDesktop(ctx context.Context, t tool, raw json.RawMessage, res *sdk.CallToolResult) *sdk.CallToolResult {
	switch t.name {
	case "tool_call":
		var a callArgs
		if _, err := decode(raw, t.handler.params(), reflect.ValueOf(&a).Elem()); err == nil && named(peopleTools, a.Name) != nil {
			return c.onDesktop(ctx, *named(peopleTools, a.Name), a.Arguments, res)
		}
	case "notify":
		var a notice
		_ = json.Unmarshal(raw, &a) // the coordinator checked it
		if err := desktop.Notify(ctx, a.Title, a.Body); err != nil {
			res.Content = append(res.Content, &sdk.TextContent{Text: "the notice is in the inbox, but not on the desktop: " + err.Error()})
		}
	case "read_clipboard":
		text, err := desktop.Clipboard(ctx)
		if err != nil {
			return failure(ctx, t, problem.New(connect.CodeFailedPrecondition, problem.ToolUnavailable, "ask the person to paste the text", "%v", err), c.redact)
		}
		text = c.redact.text(clipText(text, 40<<10))
		if res.Content = []sdk.Content{&sdk.TextContent{Text: text}}; !c.Compact {
			res.StructuredContent = object{"text": text}
		}
	}
	return res
}

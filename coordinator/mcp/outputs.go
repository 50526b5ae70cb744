package mcp

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"connectrpc.com/connect"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	toolOutputName = "read_tool_output"
	// storedFrom is the length in bytes of a text that is stored.
	storedFrom = 8 << 10
)

// store keeps the text of a long result and adds its ref to both forms. That it
// could not be kept is said, and takes nothing from the result.
func (r *result) store(ctx context.Context, outputs Outputs, redact *redactor) {
	whole := redact.text(strings.Join(r.text, "\n"))
	if len(whole) <= storedFrom {
		return
	}
	res, err := outputs.SaveOutput(ctx, connect.NewRequest(&skerryv1.SaveOutputRequest{Text: whole}))
	if err != nil {
		r.text = append(r.text, "this result was not stored: "+clipText(describe(err, nil).Message, 300))
		return
	}
	ref := res.Msg.Ref
	r.text = append(r.text, fmt.Sprintf("stored as ref %s: read it again with %s", ref, toolOutputName))
	r.links = append(r.links, &sdk.ResourceLink{URI: outputsURI + ref, Name: ref, MIMEType: "text/plain"})
	if rest, ok := strings.CutPrefix(string(r.structured), "{"); ok && rest != "}" {
		quoted, _ := json.Marshal(ref)
		r.structured = json.RawMessage(`{"ref":` + string(quoted) + "," + rest)
	}
}

var outputTools = []tool{{
	name: toolOutputName, title: "Read a stored result", toolset: "outputs", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "Read a long result of an earlier call by its ref. Choose one mode: lines (offset, limit), characters (charOffset, charLimit) or search (query). " +
		"The second text block has up to 40 KiB of the result, unchanged.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		Ref string `json:"ref" jsonschema:"The ref returned with the result."`
		lineArgs
		CharOffset    *uint64 `json:"charOffset,omitempty" jsonschema:"First character to read, counted from 0."`
		CharLimit     uint32  `json:"charLimit,omitempty" min:"1" max:"40960" jsonschema:"Maximum number of characters. Default: 40960."`
		Query         string  `json:"query,omitempty" jsonschema:"Literal text to find, at most 1000 bytes."`
		Context       *uint32 `json:"contextChars,omitempty" max:"2000" jsonschema:"Characters to show on each side of a match. Default: 200."`
		MaxMatches    uint32  `json:"maxMatches,omitempty" min:"1" max:"100" jsonschema:"Maximum number of matches. Default: 20."`
		CaseSensitive bool    `json:"caseSensitive,omitempty" jsonschema:"Match case. Default: false."`
	}) (*result, error) {
		req := &skerryv1.ReadOutputRequest{Ref: a.Ref, Offset: a.Offset, Limit: a.Limit, CharOffset: a.CharOffset, CharLimit: a.CharLimit,
			Query: a.Query, ContextChars: a.Context, MaxMatches: a.MaxMatches, CaseSensitive: a.CaseSensitive}
		res, err := invoke(ctx, c.Outputs.ReadOutput, req)
		if err != nil {
			return nil, err
		}
		return message(res, storedText(req, res)...)
	}),
}}

func storedText(req *skerryv1.ReadOutputRequest, r *skerryv1.ReadOutputResponse) []string {
	head := fmt.Sprintf("%s has %d lines, %d characters", r.Ref, r.TotalLines, r.TotalChars)
	switch {
	case r.NextCharOffset > 0:
		head += fmt.Sprintf("; more from charOffset %d", r.NextCharOffset)
	case r.NextOffset > 0:
		head += fmt.Sprintf("; more from offset %d", r.NextOffset)
	}
	if req.Query != "" {
		head += fmt.Sprintf("; %d matches, %d shown", r.TotalMatches, len(r.Matches))
	}
	if r.Advice != "" {
		head += "\nadvice: " + r.Advice
	}
	if req.Query == "" {
		return []string{head, r.Text}
	}
	var out strings.Builder
	for _, m := range r.Matches {
		fmt.Fprintf(&out, "--- line %d, charOffset %d ---\n%s\n", m.Line, m.CharOffset, m.Text)
	}
	return []string{head, out.String()}
}

package mcp

import (
	"context"
	"fmt"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const toolOutputName = "read_tool_output"

var outputTools = []tool{{
	name: toolOutputName, title: "Read a stored result", toolset: "outputs", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "Read a long result of an earlier call by its ref. The ref of a command covers all its retained output. Choose one mode: lines (offset, limit), characters (charOffset, charLimit) or search (query). " +
		"The second text block has up to 40 KiB of the result, unchanged.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		Ref string `json:"ref" jsonschema:"The ref returned with the result."`
		lineArgs
		CharOffset    *uint64 `json:"charOffset,omitempty" jsonschema:"First character to read, counted from 0."`
		CharLimit     uint32  `json:"charLimit,omitempty" min:"1" max:"40960" clamp:"1" jsonschema:"Maximum number of characters. Default: 40960."`
		Query         string  `json:"query,omitempty" jsonschema:"Literal text to find, at most 1000 bytes."`
		Context       *uint32 `json:"contextChars,omitempty" max:"2000" clamp:"1" jsonschema:"Characters to show on each side of a match. Default: 200."`
		MaxMatches    uint32  `json:"maxMatches,omitempty" min:"1" max:"100" clamp:"1" jsonschema:"Maximum number of matches. Default: 20."`
		CaseSensitive bool    `json:"caseSensitive,omitempty" jsonschema:"Match case. Default: false."`
	}) (*result, error) {
		req := &skerryv1.ReadOutputRequest{Ref: a.Ref, Offset: a.Offset, Limit: a.Limit, CharOffset: a.CharOffset, CharLimit: a.CharLimit,
			Query: a.Query, ContextChars: a.Context, MaxMatches: a.MaxMatches, CaseSensitive: a.CaseSensitive}
		dropUnusedModes(req)
		res, err := invoke(ctx, c.Outputs.ReadOutput, req)
		if err != nil {
			return nil, err
		}
		r, err := message(res, storedText(req, res)...)
		if err == nil {
			r.stored = true
		}
		return r, err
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
	if r.TotalMatches == 0 {
		head += literalHint(req.Query, false)
	}
	if r.DroppedBytes > 0 {
		head += fmt.Sprintf("; log retention dropped %d bytes, which cannot be read or searched", r.DroppedBytes)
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

// dropUnusedModes accepts a call that fills in the parameters of several modes, as
// long as the other modes only point at the start of the text.
func dropUnusedModes(r *skerryv1.ReadOutputRequest) {
	if r.Query == "" {
		r.ContextChars, r.MaxMatches, r.CaseSensitive = nil, 0, false
	}
	if r.Offset <= 1 && (r.Query != "" || r.GetCharOffset() > 0) {
		r.Offset, r.Limit = 0, 0
	}
	if r.GetCharOffset() == 0 && (r.Query != "" || r.Offset > 0 || r.Limit > 0) {
		r.CharOffset, r.CharLimit = nil, 0
	}
}

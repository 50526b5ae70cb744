package sources

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"skerry.internal/cmd/runnerd-tools/internal/outbound"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
)

// rawResult is a server's result as mcp_call returns it.
type rawResult struct {
	Content    []json.RawMessage `json:"content"`
	Structured json.RawMessage   `json:"structuredContent,omitempty"`
	IsError    bool              `json:"isError"`
	Untrusted  bool              `json:"untrusted"`
}

// block has the fields that are read from a content block.
type block struct {
	Type, Text, Data, URI, Name, MIMEType string
	Size                                  *int64
}

func (b block) isMedia() bool { return b.Data != "" && (b.Type == "image" || b.Type == "audio") }

func (b block) placeholder() string { return "[" + b.MIMEType + " in the structured result]" }

func parseBlock(raw json.RawMessage) (b block) {
	_ = json.Unmarshal(raw, &b) // any other value has no type
	return b
}

func (r *rawResult) text() string {
	var parts []string
	for _, raw := range r.Content {
		switch b := parseBlock(raw); {
		case b.Type == "text":
			parts = append(parts, b.Text)
		case b.isMedia():
			parts = append(parts, b.placeholder())
		default:
			parts = append(parts, string(raw))
		}
	}
	return cmp.Or(strings.Join(parts, "\n"), string(r.Structured))
}

func (s *source) callRaw(ctx context.Context, _ toolkit.Call, a toolspec.SourceCall) (toolkit.Result, error) {
	r, err := s.call(ctx, a)
	if err != nil {
		return toolkit.Result{}, err
	}
	outcome := "result"
	if r.IsError {
		outcome = "error"
	}
	return toolkit.Result{Value: r, Text: []string{fmt.Sprintf("%s from %s; %s", outcome, s.Name, outbound.Untrusted), r.text()}}, nil
}

// payload is the part of an invocation that a server can supply.
type payload struct {
	Artifacts   []toolspec.Candidate `json:"artifacts,omitempty"`
	Warnings    []string             `json:"warnings"`
	Attribution string               `json:"attribution"`
	License     string               `json:"license"`
	Records     []json.RawMessage    `json:"records"`
	Data        json.RawMessage      `json:"data,omitempty"`
}

// invocation is the result of an mcp__SOURCE__TOOL tool.
type invocation struct {
	ID          string    `json:"invocationId"`
	Source      string    `json:"sourceId"`
	Tool        string    `json:"toolId"`
	RetrievedAt time.Time `json:"retrievedAt"`
	Untrusted   bool      `json:"untrusted"`
	payload
}

func (s *source) callForRecords(ctx context.Context, _ toolkit.Call, a toolspec.SourceCall) (toolkit.Result, error) {
	r, err := s.call(ctx, a)
	if err != nil {
		return toolkit.Result{}, err
	}
	if r.IsError {
		return toolkit.Result{}, outbound.Failed("server %s reported an error (%s): %.2000s", s.Name, outbound.Untrusted, r.text())
	}
	out := invocation{s.Name + "." + rand.Text(), s.Name, a.Tool, time.Now().UTC(), true, r.payload()}
	out.Attribution, out.License = cmp.Or(s.Attribution, out.Attribution, s.Name), cmp.Or(s.License, out.License, "unknown")
	candidates := slices.Clone(out.Artifacts)
	for i, c := range candidates {
		candidates[i].License = cmp.Or(c.License, out.License)
	}
	if len(candidates) > 0 && s.candidates.Put(out.ID, candidates) != nil {
		out.Warnings = append(out.Warnings, "the runner could not store the artifacts list, so artifact_download will not find it")
	}
	text, err := out.text()
	head := fmt.Sprintf("invocationId %s: %d records, %d artifacts; %s", out.ID, len(out.Records), len(out.Artifacts), outbound.Untrusted)
	return toolkit.Result{Value: out, Text: []string{head, text}}, err
}

// text is the payload as JSON, without the base64 of images and audio.
func (p payload) text() (string, error) {
	p.Records = slices.Clone(p.Records)
	for i, raw := range p.Records {
		if b := parseBlock(raw); b.isMedia() {
			p.Records[i], _ = json.Marshal(b.placeholder())
		}
	}
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(p)
	return text.String(), err
}

// payload takes the server's own records if it has any. Otherwise its structured
// result or its content blocks are the records. HTTP resource links become candidates.
func (r *rawResult) payload() (p payload) {
	document := []byte(cmp.Or(string(r.Structured), r.text()))
	if err := json.Unmarshal(document, &p); err == nil && p.Records != nil {
		p.Data = otherMembers(document)
	} else {
		if err != nil {
			p = payload{}
		}
		p.Records, p.Data = append([]json.RawMessage{}, r.Content...), nil
		if len(r.Structured) > 0 {
			p.Records = []json.RawMessage{r.Structured}
		}
	}
	p.Warnings = append([]string{}, p.Warnings...)
	for _, raw := range r.Content {
		if b := parseBlock(raw); b.Type == "resource_link" && (strings.HasPrefix(b.URI, "https://") || strings.HasPrefix(b.URI, "http://")) {
			p.Artifacts = append(p.Artifacts, toolspec.Candidate{ID: fmt.Sprint("link-", len(p.Artifacts)+1), SourceURL: b.URI, LogicalName: b.Name, MIMEType: b.MIMEType, ExpectedBytes: b.Size})
		}
	}
	return p
}

// otherMembers returns what an invocation has no field for, such as a total or a cursor.
func otherMembers(document []byte) json.RawMessage {
	var members map[string]json.RawMessage
	_ = json.Unmarshal(document, &members) // the caller has parsed it
	for _, name := range []string{"records", "artifacts", "warnings", "attribution", "license", "sourceId", "toolId", "retrievedAt", "untrusted"} {
		delete(members, name)
	}
	if len(members) == 0 || len(members) == 1 && members["data"] != nil {
		return members["data"]
	}
	data, _ := json.Marshal(members)
	return data
}

func (s *source) candidate(_ context.Context, _ toolkit.Call, a toolspec.ArtifactDownload) (toolkit.Result, error) {
	candidates, ok := s.candidates.Get(a.Invocation)
	if !ok {
		return toolkit.Result{}, toolkit.Missing("mcpInvocationId", "call the source's tool again and use the new invocationId",
			"no recent result with artifacts has the ID %q", a.Invocation)
	}
	for _, c := range candidates {
		if c.ID == a.Candidate {
			return toolkit.Result{Value: c, Text: []string{c.ID}}, nil
		}
	}
	return toolkit.Result{}, problem.Missing("candidateId", "that result has no artifact %q", a.Candidate)
}

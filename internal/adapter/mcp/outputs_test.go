package mcp

import (
	"context"
	"errors"
	"strings"
	"testing"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// shelf keeps the last output.
type shelf struct {
	saved []string
	asked *skerryv1.ReadOutputRequest
	fails bool
}

func (s *shelf) SaveOutput(_ context.Context, r *connect.Request[skerryv1.SaveOutputRequest]) (*connect.Response[skerryv1.SaveOutputResponse], error) {
	if s.fails {
		return nil, connect.NewError(connect.CodeUnavailable, errors.New("away"))
	}
	s.saved = append(s.saved, r.Msg.Text)
	return connect.NewResponse(&skerryv1.SaveOutputResponse{Ref: "out_1"}), nil
}

func (s *shelf) ReadOutput(_ context.Context, r *connect.Request[skerryv1.ReadOutputRequest]) (*connect.Response[skerryv1.ReadOutputResponse], error) {
	s.asked = r.Msg
	return connect.NewResponse(&skerryv1.ReadOutputResponse{Ref: r.Msg.Ref, Text: strings.Repeat("x", 40<<10), NextOffset: 7, TotalLines: 9, Advice: "less"}), nil
}

func TestLongResultsCarryARef(t *testing.T) {
	kept, size := &shelf{}, 0
	s := newSession(t, &fake{t: t, outputs: kept, read: func(*skerryv1.ReadFileRequest) (*skerryv1.ReadFileResponse, error) {
		text := secret + strings.Repeat("y", size)
		return &skerryv1.ReadFileResponse{File: &skerryv1.FileInfo{Path: "a"}, Text: text, Lines: 1, Offset: 1}, nil
	}})
	head := len(s.good("read_file", `{"path":"a"}`).text[0]) + 1 + len(redacted)
	size = storedFrom - head
	if a := s.good("read_file", `{"path":"a"}`); len(kept.saved) != 0 || a.json["ref"] != nil || len(a.text) != 2 {
		t.Errorf("a result of 8 KiB is stored: %q", a.text[0])
	}
	size++
	a := s.good("read_file", `{"path":"a"}`)
	if len(kept.saved) != 1 || a.json["ref"] != "out_1" || len(a.text) != 3 || !strings.Contains(a.text[2], "out_1") {
		t.Fatalf("a result over 8 KiB: %d stored, ref %v", len(kept.saved), a.json["ref"])
	}
	if kept.saved[0] != a.text[0]+"\n"+a.text[1] || strings.Contains(kept.saved[0], secret) {
		t.Error("what is stored is not what was shown")
	}
	kept.fails = true
	if a := s.good("read_file", `{"path":"a"}`); a.json["ref"] != nil || !strings.Contains(a.text[2], "not stored") || len(a.text[1]) < size {
		t.Errorf("without a store: %.100q", a.text)
	}
}

func TestReadToolOutput(t *testing.T) {
	kept := &shelf{}
	s := newSession(t, &fake{t: t, outputs: kept})
	a := s.good("read_tool_output", `{"ref":"out_1","charOffset":0,"contextChars":0}`)
	if kept.asked.CharOffset == nil || kept.asked.ContextChars != nil || len(kept.saved) != 0 || len(a.text) != 2 || len(a.text[1]) != 40<<10 {
		t.Errorf("asked %v, stored %d", kept.asked, len(kept.saved))
	}
	if !strings.Contains(a.text[0], "more from offset 7") || !strings.Contains(a.text[0], "advice: less") {
		t.Errorf("got %s", a.text[0])
	}
	s.good("read_tool_output", `{"ref":"out_1","query":"a","offset":1,"limit":50,"charOffset":0,"charLimit":99999,"contextChars":0}`)
	if r := kept.asked; r.ContextChars == nil || r.CharOffset != nil || r.Offset != 0 || r.Limit+r.CharLimit != 0 {
		t.Errorf("a search with every field filled asked %v", r)
	}
}

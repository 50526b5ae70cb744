package mcp

import (
	"fmt"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestGrepFilesFitsAResult(t *testing.T) {
	var asked *skerryv1.GrepFilesRequest
	line := strings.Repeat("<\u0001", 250)
	s := newSession(t, &fake{t: t, grep: func(r *skerryv1.GrepFilesRequest) (*skerryv1.GrepFilesResponse, error) {
		asked = r
		out := &skerryv1.GrepFilesResponse{Snapshot: "sha256:1", SearchedFiles: 3, BinaryFiles: 1, NextPageToken: fmt.Sprint(r.Limit)}
		for i := range r.Limit {
			out.Matches = append(out.Matches, &skerryv1.GrepMatch{Path: "a", Line: uint64(i + 1), Text: line, OmittedBytes: 7})
		}
		return out, nil
	}})
	a := s.good("grep_files", `{"pattern":"x","regex":true,"path":"p","glob":"g","case_sensitive":true,"limit":1000}`)
	shown := len(a.json["matches"].([]any))
	if len(a.text[0]) > maxText || a.size > maxJSON || shown < 10 || asked.Limit != uint32(shown) || asked.Snapshot != "sha256:1" {
		t.Errorf("%d matches, %d bytes of text, %d of JSON, asked %v", shown, len(a.text[0]), a.size, asked)
	}
	if !asked.Regex || !asked.CaseSensitive || asked.Path != "p" || asked.Glob != "g" || asked.Pattern != "x" {
		t.Errorf("asked %v", asked)
	}
	if !strings.Contains(a.text[0], "skipped 1 binary") || !strings.Contains(a.text[0], fmt.Sprintf("cursor %q", fmt.Sprint(shown))) || !strings.Contains(a.text[0], "7 bytes of the line omitted") {
		t.Errorf("got %.300s", a.text[0])
	}
	for _, bad := range []string{`{}`, `{"pattern":"x","limit":-1}`, `{"pattern":"x","limit":1.5}`} {
		if a := s.call("grep_files", bad); !a.isError {
			t.Errorf("%s passes", bad)
		}
	}
}

func TestGlobFilesSaysWhatIsLeftOut(t *testing.T) {
	s := newSession(t, &fake{t: t, glob: func(r *skerryv1.GlobFilesRequest) (*skerryv1.GlobFilesResponse, error) {
		out := &skerryv1.GlobFilesResponse{Total: 5000}
		for range r.Limit {
			out.Files = append(out.Files, &skerryv1.FileInfo{Path: strings.Repeat("long/", 40) + r.Pattern, Type: "file"})
		}
		return out, nil
	}})
	a := s.good("glob_files", `{"pattern":"*.csv","limit":1000}`)
	files := len(a.json["files"].([]any))
	if len(a.text[0]) > maxText || a.size > maxListJSON || files < 100 || !strings.Contains(a.text[0], fmt.Sprintf("5000 files match, these are the newest %d;", files)) {
		t.Errorf("%d files, %d bytes: %.200s", files, len(a.text[0]), a.text[0])
	}
}

func TestEditFile(t *testing.T) {
	s := newSession(t, &fake{t: t, edit: func(r *skerryv1.EditFileRequest) (*skerryv1.EditFileResponse, error) {
		if !r.ReplaceAll {
			err := problem.New(connect.CodeFailedPrecondition, problem.NotUnique, "add lines around it, or set replaceAll", "is in the file 3 times")
			err.Field = "oldString"
			return nil, err
		}
		return &skerryv1.EditFileResponse{Replacements: 3, File: &skerryv1.FileInfo{Path: r.Path, Size: 9}}, nil
	}})
	if p := s.call("edit_file", `{"path":"a","old_string":"x","new_string":""}`).problem(t); p.Reason != problem.NotUnique || p.Field != "old_string" ||
		p.Message != "is in the file 3 times" || !strings.Contains(p.Remedy, "replace_all") {
		t.Errorf("got %+v", p)
	}
	if a := s.good("edit_file", `{"path":"a","old_string":"x","new_string":"","replace_all":true}`); !strings.HasPrefix(a.text[0], "replaced 3 times; a has 9 bytes") {
		t.Errorf("got %s", a.text[0])
	}
}

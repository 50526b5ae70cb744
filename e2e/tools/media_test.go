package tools

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"image"
	"image/png"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
)

func TestMediaAndLegacyText(t *testing.T) {
	type args = map[string]any
	d := devtest.Shared(t)
	_, annToken := d.Agent("ann")
	_, bobToken := d.Agent("bob")
	ann, bob := d.MCPOverHTTP(t, annToken), d.MCPOverHTTP(t, bobToken)
	var plot bytes.Buffer
	if err := png.Encode(&plot, image.NewGray(image.Rect(0, 0, 3136, 20))); err != nil {
		t.Fatal(err)
	}
	var deep bytes.Buffer
	if err := png.Encode(&deep, &image.Gray16{Pix: []byte{0, 0, 0x0f, 0xff}, Stride: 4, Rect: image.Rect(0, 0, 2, 1)}); err != nil {
		t.Fatal(err)
	}
	ann.Good("run_shell", args{"wait_ms": 30000, "command": "base64 -d >plot.png <<<" + base64.StdEncoding.EncodeToString(plot.Bytes()) +
		"; seq 50000 >long; head -c 9 /dev/zero >blob; mkdir dir; touch empty .env; ln -s /usr link"})
	sees := func(s devtest.MCPSession, a args) {
		t.Helper()
		res, err := s.CallTool(t.Context(), &sdk.CallToolParams{Name: "read_media", Arguments: a})
		if err != nil || res.IsError {
			t.Fatal(a, res, err)
		}
		if c, err := png.DecodeConfig(bytes.NewReader(res.Content[1].(*sdk.ImageContent).Data)); err != nil || c.Width != 1568 {
			t.Error(a, c, err)
		}
	}
	handle := args{"handle": fmt.Sprintf("media://sha256-%x", sha256.Sum256(plot.Bytes()))}
	sees(ann, args{"path": "plot.png"})
	sees(ann, handle)
	bob.WantReason(problem.NotFound, "handle", "read_media", handle)
	ann.Good("declare_artifact", args{"path": "plot.png"})
	sees(bob, handle)
	sees(bob, args{"name": "plot.png"})
	for path, want := range map[string]string{"plot.png": "PNG", "long": "truncated", "blob": "9 bytes", "dir": "not shown", "empty": "", ".env": "not shown", "link": "not shown"} {
		res, err := ann.ReadResource(t.Context(), &sdk.ReadResourceParams{URI: "skerry://files/" + path})
		if err != nil || !strings.Contains(res.Contents[0].Text+string(res.Contents[0].Blob), want) {
			t.Errorf("the link to %s lacks %q: %v", path, want, err)
		}
	}

	ann.Good("run_shell", args{"wait_ms": 30000, "command": "base64 -d >deep.png <<<" + base64.StdEncoding.EncodeToString(deep.Bytes())})
	ann.Says("read_media", args{"path": "deep.png"}, "16-bit values from 0 to 4095")

	ann.Good("write_file", args{"path": "new/t.csv", "content": "name\r\n张三\r\n", "encoding": "gbk", "if_exists": "append"})
	ann.Good("edit_file", args{"path": "new/t.csv", "old_string": "name\n", "new_string": "姓名\n"})
	ann.Good("write_file", args{"path": "new/t.csv", "content": "李四\n", "if_exists": "append"})
	if text, page := ann.Good("read_file", args{"path": "new/t.csv"}); page["text"] != "姓名\n张三\n李四\n" || !strings.Contains(text, "18 bytes") || !strings.Contains(text, "gb18030, CRLF") {
		t.Error(text)
	}
	ann.WantReason(problem.InvalidArgument, "path", "write_file", args{"path": `new\u.csv`, "content": "a"})
	ann.Good("write_file", args{"path": "run.sh", "content": "true\r\n\r\n"})
	for tool, c := range map[string]struct {
		args
		want string
	}{
		"declare_artifact": {args{"path": "new/t.csv"}, "charset=gb18030"},
		"grep_files":       {args{"pattern": "张三|李四"}, "literal text"},
		"glob_files":       {args{"pattern": "*.py,*.csv"}, "*.{py,csv}"},
		"run_shell":        {args{"command": "bash run.sh", "wait_ms": 30000}, "CRLF"},
	} {
		if text, _ := ann.Good(tool, c.args); !strings.Contains(text, c.want) {
			t.Errorf("%s: %s", tool, text)
		}
	}
	ann.Good("write_file", args{"path": "new/bom.py", "content": "\uFEFF#!/usr/bin/env python3\nprint(1)\n"})
	for want, a := range map[string]args{
		"byte order mark": {"command": "chmod +x bom.py && ./bom.py", "cwd": "new", "wait_ms": 30000},
		"not to cwd":      {"scriptPath": "bom.py", "cwd": "new", "wait_ms": 30000},
	} {
		if text, _ := ann.Good("run_shell", a); !strings.Contains(text, want) {
			t.Errorf("%v: %s", a, text)
		}
	}
	if text, _ := ann.Good("grep_files", args{"pattern": "ÕÅ", "encoding": "latin1"}); !strings.Contains(text, "ÕÅÈý") {
		t.Error(text)
	}
}

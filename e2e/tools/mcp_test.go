package tools

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/e2e/internal/devtest"
)

func TestMCPOverStdio(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	s := d.MCP(t)
	text, e := s.Good("run_shell", map[string]any{"command": "echo out $1; echo err >&2; echo made > made.txt; exit 3", "arguments": []string{"arg"}})
	if e["state"] != "failed" || !strings.Contains(text, "exited with code 3") || !strings.Contains(text, "out arg\n") || !strings.Contains(text, "err\n") || !strings.Contains(text, "A made.txt\n") {
		t.Errorf("run_shell: %s", text)
	}
	if file, err := s.ReadResource(t.Context(), &sdk.ReadResourceParams{URI: "skerry://files/made.txt"}); err != nil || file.Contents[0].Text != "made\n" {
		t.Errorf("what the result links to: %+v %v", file, err)
	}
	id := e["id"].(string)
	if _, again := s.Good("execution_status", map[string]any{"execution_id": id}); again["id"] != id || again["state"] != "failed" {
		t.Errorf("status %v", again)
	}
	if text, _ := s.Good("execution_status", map[string]any{"state": "failed"}); !strings.Contains(text, id) {
		t.Errorf("list: %s", text)
	}
	_, log := s.Good("execution_logs", map[string]any{"execution_id": id, "stream": "stderr"})
	if log["text"] != "err\n" || log["end"] != true {
		t.Errorf("logs %v", log)
	}
	if text, _ := s.Good("run_command", map[string]any{"program": "printf", "args": []string{"%s", "a b"}}); !strings.Contains(text, "a b\n") {
		t.Errorf("run_command: %s", text)
	}
	s.Good("write_file", map[string]any{"path": "in/é.txt", "content": "one\ntwo\nthree\n"})
	s.WantReason("ALREADY_EXISTS", "path", "write_file", map[string]any{"path": "in/é.txt", "content": "x"})
	s.Good("write_file", map[string]any{"path": "in/é.txt", "content": "four\n", "if_exists": "append"})
	text, ls := s.Good("list_files", map[string]any{"recursive": true, "glob": "**/*.txt", "limit": 1})
	if files := ls["files"].([]any); len(files) != 1 || ls["nextPageToken"] == "" {
		t.Errorf("list_files: %s", text)
	}
	text, _ = s.Good("list_files", map[string]any{"recursive": true, "glob": "**/*.txt", "limit": 500, "cursor": ls["nextPageToken"]})
	if !strings.Contains(text, "made.txt") || strings.Contains(text, "é.txt") {
		t.Errorf("second page: %s", text)
	}
	text, page := s.Good("read_file", map[string]any{"path": "in/é.txt", "offset": 2, "limit": 2})
	if page["text"] != "two\nthree\n" || fmt.Sprint(page["nextOffset"]) != "4" {
		t.Errorf("read_file: %s", text)
	}
	s.Good("run_shell", map[string]any{"command": "head -c 100 /dev/zero > blob"})
	if text, page = s.Good("read_file", map[string]any{"path": "blob"}); page["binary"] != true || page["text"] != "" || !strings.Contains(text, "sha256:") {
		t.Errorf("binary: %s", text)
	}
}

// A whole session by the endpoint of the coordinator, on a real runner.
//
//skerry:test quick
func TestMCPOverHTTP(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	_, token := d.Agent("remote")
	s := d.MCPOverHTTP(t, token)
	s.Good("write_file", map[string]any{"path": "src/a.py", "content": "def main():\n    print('one')\n"})
	s.Good("edit_file", map[string]any{"path": "src/a.py", "old_string": "'one'", "new_string": "'two'"})
	s.WantReason("NOT_FOUND", "old_string", "edit_file", map[string]any{"path": "src/a.py", "old_string": "'one'", "new_string": "x"})
	if text, _ := s.Good("grep_files", map[string]any{"pattern": `PRINT\(.t`, "regex": true}); !strings.Contains(text, "src/a.py:2:    print('two')") {
		t.Errorf("grep_files: %s", text)
	}
	if text, _ := s.Good("glob_files", map[string]any{"pattern": "**/*.py"}); !strings.Contains(text, "src/a.py") {
		t.Errorf("glob_files: %s", text)
	}
	_, long := s.Good("run_shell", map[string]any{"command": "seq 3000; echo the needle >&2"})
	if text, _ := s.Good("read_tool_output", map[string]any{"ref": long["ref"], "query": "NEEDLE"}); !strings.Contains(text, "the needle") {
		t.Errorf("read_tool_output: %s", text)
	}
	s.WantReason("NOT_FOUND", "ref", "read_tool_output", map[string]any{"ref": long["id"]})
	text, e := s.Good("run_shell", map[string]any{"command": "cat src/a.py; sleep 300", "wait_ms": 500})
	if e["state"] != "running" && e["state"] != "queued" {
		t.Errorf("run_shell past its wait: %s", text)
	}
	d.Eventually("the command runs and has printed the file", func() bool {
		_, now := s.Good("execution_status", map[string]any{"execution_id": e["id"], "wait_ms": 1})
		_, log := s.Good("execution_logs", map[string]any{"execution_id": e["id"]})
		return now["state"] == "running" && strings.Contains(log["text"].(string), "print('two')")
	})
	if text, e := s.Good("execution_cancel", map[string]any{"execution_id": e["id"]}); e["state"] != "cancelled" {
		t.Errorf("cancel: %s", text)
	}
	tools, err := s.ListTools(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, tool := range tools.Tools {
		if tool.Name == "run_npu_job" {
			t.Error("a host without chips offers run_npu_job")
		}
	}
}

func TestMCPFollowsAndCancels(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	s := d.MCP(t)
	args := map[string]any{"command": "trap '' TERM; printf '\\342\\202'; sleep 0.3; printf '\\254\\n'; sleep 300 & sleep 300", "background": true, "idempotency_key": "once"}
	_, e := s.Good("run_shell", args)
	id := e["id"].(string)
	if _, again := s.Good("run_shell", args); again["id"] != id {
		t.Errorf("the same key ran twice: %v and %v", id, again["id"])
	}
	var got string
	cursor := any(0)
	d.Eventually("the character is whole", func() bool {
		_, log := s.Good("execution_logs", map[string]any{"execution_id": id, "cursor": cursor})
		got, cursor = got+log["text"].(string), log["nextCursor"]
		return strings.HasSuffix(got, "\n")
	})
	if got != "€\n" {
		t.Errorf("log %q", got)
	}
	if text, e := s.Good("execution_status", map[string]any{"execution_id": id, "wait_ms": 1}); e["state"] != "running" || !strings.Contains(text, "not finished") {
		t.Errorf("status: %s", text)
	}
	if text, e := s.Good("execution_cancel", map[string]any{"execution_id": id}); e["state"] != "cancelled" {
		t.Errorf("cancel: %s", text)
	}
	call, cancel := context.WithCancel(t.Context())
	defer cancel()
	answered := make(chan error, 1)
	go func() {
		_, err := s.CallTool(call, &sdk.CallToolParams{Name: "run_shell", Arguments: map[string]any{"command": "sleep 308", "wait_ms": 30000}})
		answered <- err
	}()
	listed := func(state string) func() bool {
		return func() bool {
			text, _ := s.Good("execution_status", map[string]any{"state": state})
			return strings.Contains(text, "sleep 308")
		}
	}
	d.Eventually("the command runs", listed("running"))
	cancel()
	if err := <-answered; err == nil {
		t.Error("a cancelled call was answered")
	}
	d.Eventually("the command of the cancelled call is ended", listed("cancelled"))
	text, _ := s.Good("run_shell", map[string]any{"command": "yes $(seq 100 | tr '\\n' '-') | head -c 3000000", "wait_ms": 30000})
	if len(text) > 51<<10 || !strings.Contains(text, "bytes omitted; read them with execution_logs") {
		t.Errorf("a result of %d bytes", len(text))
	}
}

func TestMCPErrors(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	s := d.MCP(t)
	s.WantReason("NO_RUNNER", "", "run_shell", map[string]any{"command": "true", "npu": 1}) // this host has none
	s.WantReason("NOT_FOUND", "environment_id", "run_command", map[string]any{"program": "true", "environment_id": "env_1"})
	s.WantReason("UNSUPPORTED", "network", "run_shell", map[string]any{"command": "true", "network": "internet"})
	s.WantReason("INVALID_ARGUMENT", "shell", "run_shell", map[string]any{"shell": "true"})
	s.WantReason("INVALID_ARGUMENT", "command", "run_shell", map[string]any{"command": "true", "scriptPath": "a"})
	s.WantReason("LIMIT_EXCEEDED", "arguments[0]", "run_shell", map[string]any{"command": "true", "arguments": []string{strings.Repeat("x", 513)}})
	s.WantReason("LIMIT_EXCEEDED", "timeout_s", "run_shell", map[string]any{"command": "true", "timeout_s": 1 << 31})
	s.WantReason("NO_RUNNER", "runner_id", "run_shell", map[string]any{"command": "true", "runner_id": "nowhere"})
	s.WantReason("PATH_OUTSIDE_WORKSPACE", "path", "read_file", map[string]any{"path": "../../etc/passwd"})
	s.WantReason("PATH_SENSITIVE", "path", "read_file", map[string]any{"path": ".ssh/id_rsa"})
	s.WantReason("PATH_OUTSIDE_WORKSPACE", "path", "write_file", map[string]any{"path": "/etc/passwd", "content": "x"})
	s.WantReason("INVALID_ARGUMENT", "cursor", "list_files", map[string]any{"cursor": "forged"})

	_, e := s.Good("run_shell", map[string]any{"command": "true"})
	_, other := d.Agent("other")
	o := d.MCP(t, "SKERRY_TOKEN="+other, "SKERRY_ENDPOINT="+d.Ready.Endpoint)
	for _, tool := range []string{"execution_status", "execution_logs", "execution_cancel"} {
		o.WantReason("NOT_FOUND", "execution_id", tool, map[string]any{"execution_id": e["id"]})
	}
	bad := d.MCP(t, "SKERRY_TOKEN=not-a-token-at-all", "SKERRY_ENDPOINT="+d.Ready.Endpoint)
	bad.WantReason("UNAUTHENTICATED", "", "list_files", nil)
	if text, _, _ := bad.Tool("list_files", nil); strings.Contains(text, "not-a-token") {
		t.Errorf("the token shows: %s", text)
	}

	d.Kill()
	s.WantReason("OUTCOME_UNKNOWN", "", "run_shell", map[string]any{"command": "true", "instance": "none"})
	s.WantReason("UNAVAILABLE", "", "run_shell", map[string]any{"command": "true"}) // looking up the default instance fails, so nothing was sent
	s.WantReason("UNAVAILABLE", "", "list_files", nil)
}

func TestMCPNeedsAToken(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	cmd := exec.Command(filepath.Join(devtest.BinDir, "skerry"), "mcp")
	cmd.Env = append(d.Env(), "SKERRY_CONTEXT="+filepath.Join(d.Dir, "none"))
	out, err := cmd.CombinedOutput()
	if err == nil || cmd.ProcessState.ExitCode() != 125 || !strings.Contains(string(out), "SKERRY_TOKEN") {
		t.Errorf("exit %d: %s", cmd.ProcessState.ExitCode(), out)
	}
}

func TestMCPCallCommand(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	for _, step := range []struct {
		args, want string
		fails      bool
	}{
		{`write_file {"path":"a","content":"hello"}`, "wrote 5 bytes", false},
		{`read_file {"path":"a"} --json`, `"text":"hello"`, false},
		{`list_files`, "1 entries", false},
		{`read_file {"path":"b"}`, "NOT_FOUND: path: ", true},
		{`read_file {`, "not valid JSON", true},
		{`nothing`, "unknown tool", true},
	} {
		cmd := exec.Command(filepath.Join(devtest.BinDir, "skerry"), strings.Fields("mcp call "+step.args)...)
		cmd.Env = d.Env()
		if out, err := cmd.CombinedOutput(); (err != nil) != step.fails || !strings.Contains(string(out), step.want) {
			t.Errorf("%s: %v: %s", step.args, err, out)
		}
	}
}

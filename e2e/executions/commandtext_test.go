package executions

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

func TestShellModesOutputAndMasking(t *testing.T) {
	d := devtest.Shared(t)
	_, token := d.Agent("ann")
	s := d.MCPOverHTTP(t, token)
	type args = map[string]any
	expect := func(tool string, a args, want string) args {
		t.Helper()
		text, out := s.Good(tool, a)
		for out["state"] == "queued" || out["state"] == "running" {
			text, out = s.Good("execution_status", args{"execution_id": out["id"], "wait_ms": 30000})
		}
		if !strings.Contains(text, want) {
			t.Errorf("%s %v lacks %q: %.1000s", tool, a, want, text)
		}
		return out
	}
	long := expect("run_shell", args{"command": "seq 100000 | sed s/^50000$/NEEDLE/"}, "omitted")
	expect("read_tool_output", args{"ref": long["ref"], "query": "NEEDLE"}, "line 50000")
	expect("read_tool_output", args{"ref": long["ref"], "offset": 49999, "limit": 2}, "49999\nNEEDLE\n")
	_, other := d.Agent("bob")
	d.MCPOverHTTP(t, other).WantReason("NOT_FOUND", "ref", "read_tool_output", args{"ref": long["ref"]})

	bars := expect("run_shell", args{"command": `bar() { seq 30000 | tr '\n' '\r'; echo done; }; bar; printf '\e[31mWARNING\e[m\n'; bar`}, "---\ndone\nWARNING\ndone\n")
	expect("execution_logs", args{"execution_id": bars["id"]}, "1\r2\r3\r")

	expect("run_shell", args{"command": "\uFEFFmkdir res\r\nls -Q\r\n"}, `"res"`)
	expect("write_file", args{"path": "a.sh", "content": "cd res\r\npwd\r\nfalse\r\necho end\r\n"}, "a.sh")
	expect("run_shell", args{"scriptPath": "a.sh"}, "hint: strict mode")
	expect("run_shell", args{"scriptPath": "a.sh", "shell_mode": "plain"}, "/workspace/res\nend\n")
	expect("write_file", args{"path": "a.py", "content": "#!/usr/bin/env python3\r\nprint('is', 6 * 7)\r\n"}, "a.py")
	expect("run_shell", args{"scriptPath": "a.py"}, "is 42")

	expect("agent_defaults", args{"shell_mode": "plain"}, "plain")
	expect("run_shell", args{"command": "yes | head -1; echo after"}, "y\nafter\n")
	expect("run_shell", args{"command": "yes | head -1; echo after", "shell_mode": "strict"}, "SIGPIPE")

	expect("run_shell", args{"command": "echo TOKEN=hunter2 " + other}, "TOKEN=hunter2")
	expect("execution_status", args{}, "echo TOKEN=[redacted] [redacted]\n")
}

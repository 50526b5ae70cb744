package cli

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
)

// finishes runs a command to its end and checks that the result matches a pattern.
func finishes(s devtest.MCPSession, args devtest.ToolArgs, pattern string) string {
	s.T.Helper()
	text, out := s.Good("run_shell", args)
	for out["state"] == "queued" || out["state"] == "running" {
		text, out = s.Good("execution_status", devtest.ToolArgs{"execution_id": out["id"], "wait_ms": 30000})
	}
	if !regexp.MustCompile(pattern).MatchString(text) {
		s.T.Errorf("%v lacks %q: %.2000s", args, pattern, text)
	}
	return text
}

func TestHintsNameARemedyThatWorks(t *testing.T) {
	d := devtest.Shared(t)
	c, token := d.Agent("ann")
	s := d.MCPOverHTTP(t, token)

	finishes(s, devtest.ToolArgs{"command": "cd .; pip install --retries 0 seaborn"}, "hint: .*environment_install")

	finishes(s, devtest.ToolArgs{"command": "python3 -c 'print(1/0)' 2>&1 | tail -1"}, "code 1\nrunner")
	finishes(s, devtest.ToolArgs{"command": "false | cat"}, "hint: strict mode")
	finishes(s, devtest.ToolArgs{"command": "pwd", "cwd": "nosuch"}, "hint: the working directory is missing")

	const commit = "git init -q r; cd r; git commit --allow-empty -m first"
	finishes(s, devtest.ToolArgs{"command": "git config --global user.name Ann"}, "hint: HOME is wiped.*persistent_home")
	finishes(s, devtest.ToolArgs{"command": commit}, "hint: git has no author.*persistent_home")
	finishes(s, devtest.ToolArgs{"command": "git config --global user.name Ann; git config --global user.email ann@a.example", "persistent_home": true}, "code 0\nrunner")
	finishes(s, devtest.ToolArgs{"command": commit, "persistent_home": true}, "code 0\n")

	text, server := s.Good("run_shell", devtest.ToolArgs{"command": "python3 -u -m http.server -b 127.0.0.1 8000", "background": true})
	id := server["id"].(string)
	defer s.Good("execution_cancel", devtest.ToolArgs{"execution_id": id})
	if !strings.Contains(text, "stopped after running for 1h") || !strings.Contains(text, "timeout_s") {
		t.Errorf("no time limit in %q", text)
	}
	d.Eventually("the server listens", func() bool { return strings.Contains(c.Log(t, id, "stdout"), "Serving") })
	const fetch = `python3 -c 'import urllib.request as u; print(u.urlopen("http://127.0.0.1:8000").status)'`
	finishes(s, devtest.ToolArgs{"command": fetch, "concurrent": true}, "hint: .*set join to its ID: "+id)
	finishes(s, devtest.ToolArgs{"command": fetch, "join": id}, "---\n200\n")
	finishes(s, devtest.ToolArgs{"command": "sleep 600", "timeout_s": 1, "concurrent": true}, "hint: .*timeout_s")
}

func TestBulkDirectoriesDoNotHideResults(t *testing.T) {
	d := devtest.Shared(t)
	_, token := d.Agent("ann")
	s := d.MCPOverHTTP(t, token)
	finishes(s, devtest.ToolArgs{"command": "mkdir -p .venv/lib results; touch .venv/lib/{1..1200}.py results/table.csv"},
		`files: 1204 created, 0 modified, 0 deleted\nA results\nA results/table.csv\nA \.venv/ \(1202 paths\)\n($|[^A])`)
	finishes(s, devtest.ToolArgs{"command": "rm -r .venv; echo 1 > results/table.csv"}, `deleted\nM results/table.csv\nD \.venv/ \(1202 paths\)\n($|[^D])`)
}

func TestWholeFileReads(t *testing.T) {
	d := devtest.Shared(t)
	c, token := d.Agent("ann")
	line := `{"a":"` + strings.Repeat("é", 36500) + `"}`
	c.Write(t, "one.json", "first\n"+line)
	c.Sh(t, "seq 150000 > n; head -c 1048577 /dev/zero | tr '\\0' a > over; seq 200000 > many; mkdir d; touch d/{1..201}")
	d.MCPAt(t, token, "?profile=agentscope").Shows("list_files", `{"path":"d"}`, "only the first part")
	d.MCPAt(t, token, "?profile=relavium").Shows("read_file", `{"path":"many"}`, "remedy: read a part with run_command\n")
	for _, profile := range []string{"relavium", "agentscope"} {
		s := d.MCPAt(t, token, "?profile="+profile)
		if text, out := s.Good("read_file", devtest.ToolArgs{"path": "one.json"}); out["content"] != "first\n"+line || len(text) > 50_000 {
			t.Errorf("%s: %d bytes of text, %d of content", profile, len(text), len(fmt.Sprint(out["content"])))
		}
		s.WantReason(problem.LimitExceeded, "path", "read_file", devtest.ToolArgs{"path": "over"})

		text, out := s.Good("read_file", devtest.ToolArgs{"path": "n"})
		gap := regexp.MustCompile(`(\d+)\n+\[\.\.\. \d+ bytes omitted; read them with read_tool_output: ref "(\w+)", charOffset (\d+)`).FindStringSubmatch(text)
		if len(text) > 50_000 || strings.Count(text, "\n") > 2000 || len(out["content"].(string)) != 938895 || gap == nil || !strings.Contains(s.ToolNames(), "read_tool_output") {
			t.Fatalf("%s: %d bytes of text, %q", profile, len(text), gap)
		}
		var last int
		_, _ = fmt.Sscan(gap[1], &last)
		s.Says("read_tool_output", devtest.ToolArgs{"ref": gap[2], "charOffset": gap[3], "charLimit": 5}, fmt.Sprint(last+1))
		s.Says("read_tool_output", devtest.ToolArgs{"ref": gap[2], "offset": 75000, "limit": 1}, "75000\n")
	}
}

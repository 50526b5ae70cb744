package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"skerry.internal/proto/problem"
)

// finishes runs a command to its end and checks that the result matches a pattern.
func (s mcpSession) finishes(args toolArgs, pattern string) string {
	s.t.Helper()
	text, out := s.good("run_shell", args)
	for out["state"] == "queued" || out["state"] == "running" {
		text, out = s.good("execution_status", toolArgs{"execution_id": out["id"], "wait_ms": 30000})
	}
	if !regexp.MustCompile(pattern).MatchString(text) {
		s.t.Errorf("%v lacks %q: %.2000s", args, pattern, text)
	}
	return text
}

func TestHintsNameARemedyThatWorks(t *testing.T) {
	d := sharedDev(t)
	c, token := d.agent("ann")
	s := d.mcpHTTP(t, token)

	s.finishes(toolArgs{"command": "cd .; pip install --retries 0 seaborn"}, "hint: .*environment_install")

	s.finishes(toolArgs{"command": "python3 -c 'print(1/0)' 2>&1 | tail -1"}, "code 1\nrunner")
	s.finishes(toolArgs{"command": "false | cat"}, "hint: strict mode")
	s.finishes(toolArgs{"command": "pwd", "cwd": "nosuch"}, "hint: the working directory is missing")

	const commit = "git init -q r; cd r; git commit --allow-empty -m first"
	s.finishes(toolArgs{"command": "git config --global user.name Ann"}, "hint: HOME is wiped.*persistent_home")
	s.finishes(toolArgs{"command": commit}, "hint: git has no author.*persistent_home")
	s.finishes(toolArgs{"command": "git config --global user.name Ann; git config --global user.email ann@a.example", "persistent_home": true}, "code 0\nrunner")
	s.finishes(toolArgs{"command": commit, "persistent_home": true}, "code 0\n")

	text, server := s.good("run_shell", toolArgs{"command": "python3 -u -m http.server -b 127.0.0.1 8000", "background": true})
	id := server["id"].(string)
	defer s.good("execution_cancel", toolArgs{"execution_id": id})
	if !strings.Contains(text, "stopped after running for 1h") || !strings.Contains(text, "timeout_s") {
		t.Errorf("no time limit in %q", text)
	}
	d.eventually("the server listens", func() bool { return strings.Contains(c.log(t, id, "stdout"), "Serving") })
	const fetch = `python3 -c 'import urllib.request as u; print(u.urlopen("http://127.0.0.1:8000").status)'`
	s.finishes(toolArgs{"command": fetch, "concurrent": true}, "hint: .*set join to its ID: "+id)
	s.finishes(toolArgs{"command": fetch, "join": id}, "---\n200\n")
	s.finishes(toolArgs{"command": "sleep 600", "timeout_s": 1, "concurrent": true}, "hint: .*timeout_s")
}

func TestBulkDirectoriesDoNotHideResults(t *testing.T) {
	d := sharedDev(t)
	_, token := d.agent("ann")
	s := d.mcpHTTP(t, token)
	s.finishes(toolArgs{"command": "mkdir -p .venv/lib results; touch .venv/lib/{1..1200}.py results/table.csv"},
		`files: 1204 created, 0 modified, 0 deleted\nA results\nA results/table.csv\nA \.venv/ \(1202 paths\)\n($|[^A])`)
	s.finishes(toolArgs{"command": "rm -r .venv; echo 1 > results/table.csv"}, `deleted\nM results/table.csv\nD \.venv/ \(1202 paths\)\n($|[^D])`)
}

func TestWholeFileReads(t *testing.T) {
	d := sharedDev(t)
	c, token := d.agent("ann")
	line := `{"a":"` + strings.Repeat("é", 36500) + `"}`
	c.write(t, "one.json", "first\n"+line)
	c.sh(t, "seq 150000 > n; head -c 1048577 /dev/zero | tr '\\0' a > over; seq 200000 > many; mkdir d; touch d/{1..201}")
	d.mcpAt(t, token, "?profile=agentscope").shows("list_files", `{"path":"d"}`, "only the first part")
	d.mcpAt(t, token, "?profile=relavium").shows("read_file", `{"path":"many"}`, "remedy: read a part with run_command\n")
	for _, profile := range []string{"relavium", "agentscope"} {
		s := d.mcpAt(t, token, "?profile="+profile)
		if text, out := s.good("read_file", toolArgs{"path": "one.json"}); out["content"] != "first\n"+line || len(text) > 50_000 {
			t.Errorf("%s: %d bytes of text, %d of content", profile, len(text), len(fmt.Sprint(out["content"])))
		}
		s.wantReason(problem.LimitExceeded, "path", "read_file", toolArgs{"path": "over"})

		text, out := s.good("read_file", toolArgs{"path": "n"})
		gap := regexp.MustCompile(`(\d+)\n+\[\.\.\. \d+ bytes omitted; read them with read_tool_output: ref "(\w+)", charOffset (\d+)`).FindStringSubmatch(text)
		if len(text) > 50_000 || strings.Count(text, "\n") > 2000 || len(out["content"].(string)) != 938895 || gap == nil || !strings.Contains(s.toolNames(), "read_tool_output") {
			t.Fatalf("%s: %d bytes of text, %q", profile, len(text), gap)
		}
		var last int
		_, _ = fmt.Sscan(gap[1], &last)
		s.says("read_tool_output", toolArgs{"ref": gap[2], "charOffset": gap[3], "charLimit": 5}, fmt.Sprint(last+1))
		s.says("read_tool_output", toolArgs{"ref": gap[2], "offset": 75000, "limit": 1}, "75000\n")
	}
}

package tools

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

func TestScienceDiscoveryProfile(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	project := "science" + d.Suffix
	s := d.MCPAt(t, d.CommandAs(d.Ready.Token, "token", "create", "--agent", "ann"+d.Suffix, "--project", project), "?profile=sciencediscovery")
	ref := s.Shows("run_shell", `{"command":"touch a; seq 50000","wait_ms":30000}`, `ref \S+:`)
	s.Shows("list_files", `{}`, `^a\s*$`)
	s.Good("create_skill", plotSkill("one"))
	skillSays(d, d.Ready.Token, "publish plot --project "+project, "plot 1 ")
	path := s.Shows("list_files", `{}`, `\$SCIENCEDISCOVERY_SKILLS_DIR/plot/scripts/say.py`)
	s.Shows("read_file", `{"path":"`+path+`"}`, `print\('one'\)`)

	if names := s.ToolNames(); !strings.Contains(names, "read_inbox") {
		t.Error(names)
	}
	s.Shows("timer_create", `{"after_ms":1,"message":"look again"}`, "^set")
	d.AwaitText(s, "read_inbox", devtest.ToolArgs{"wait_ms": 1000}, "look again")

	read := `{"ref":"` + strings.Trim(ref[3:], " :") + `","charOffset":`
	s.Shows("read_tool_output", read+`0}`, "charOffset 40960\n1\n")
	s.Shows("read_tool_output", read+`40960}`, "advice: you have read 80 KiB")
	s.Shows("read_tool_output", read+`81920}`, "advice: you have read 120 KiB.*stop paging")
}

// The guardrails are those of Relavium's tool registry.
func TestRelaviumToken(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	c, _ := d.Agent("ann")
	c.Sh(t, "git init -q; mkdir sub; touch a; git add a")
	create := func(parent string, flags ...string) string {
		return d.CommandAs(parent, append([]string{"token", "create", "--agent", "ann" + d.Suffix}, flags...)...)
	}
	const denied = "^PERMISSION_DENIED"
	admin := d.Ready.Token
	closed := create(admin, "--profile", "relavium")
	for _, token := range []string{closed, create(closed, "--allow-command", "pwd"), create(admin, "--profile", "relavium", "--tool", "*")} {
		s := d.MCPAt(t, token, "?profile=relavium")
		s.Shows("run_command", `{"command":"pwd"}`, denied)
		s.Shows("run_shell", `{"command":"pwd"}`, denied)
		s.Shows("execute", `{"command":"pwd"}`, denied)
		s.Shows("http_request", `{"url":"https://localhost"}`, denied)
		s.Shows("git_commit", `{"message":"m"}`, "^APPROVAL_PENDING")
		s.Shows("git_status", `{}`, "new file")
		s.Shows("write_file", `{"path":"b","content":"x"}`, "bytesWritten")
		if got := d.CommandAs(token, "run", "pwd"); !strings.Contains(got, "policy does not allow") {
			t.Error(got)
		}
	}
	listed := create(admin, "--profile", "relavium", "--allow-command", "pwd")
	s := d.MCPAt(t, listed, "?profile=relavium")
	s.Shows("run_command", `{"command":"pwd"}`, `"stdout":"/workspace\\n"`)
	s.Shows("run_command", `{"command":"id"}`, denied)
	s.Shows("delete_file", `{"path":"b"}`, denied)
	id := s.Shows("git_commit", `{"message":"m"}`, `ap_\w+`)
	d.CommandAs(d.Ready.Token, "approval", "approve", id)
	s.Shows("git_commit", `{"message":"m"}`, `"exitCode":0`)
	text, out := d.MCPOverHTTP(t, listed).Good("run_command", devtest.ToolArgs{"program": "pwd", "cwd": "sub", "timeout_s": 600, "wait_ms": 30000})
	if e := c.Get(t, out["id"].(string)); e.Command.TimeoutS != 30 || e.Stdout.GetText() != "/workspace\n" {
		t.Error(text, e)
	}
	for _, flags := range [][]string{{"--profile", "other"}, {"--profile", "relavium", "--admin"}} {
		if got := create(admin, flags...); !strings.Contains(got, "profile") || strings.HasPrefix(got, "sk_") {
			t.Error(flags, got)
		}
	}
}

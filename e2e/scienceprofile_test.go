package e2e

import (
	"strings"
	"testing"
)

func TestScienceDiscoveryProfile(t *testing.T) {
	t.Parallel()
	d := sharedDev(t)
	project := "science" + d.suffix
	s := d.mcpAt(t, d.commandAs(d.ready.Token, "token", "create", "--agent", "ann"+d.suffix, "--project", project), "?profile=sciencediscovery")
	ref := s.shows("run_shell", `{"command":"touch a; seq 50000","wait_ms":30000}`, `ref \S+:`)
	s.shows("list_files", `{}`, `^a\s*$`)
	s.good("create_skill", plotSkill("one"))
	d.skillSays(d.ready.Token, "publish plot --project "+project, "plot 1 ")
	path := s.shows("list_files", `{}`, `\$SCIENCEDISCOVERY_SKILLS_DIR/plot/scripts/say.py`)
	s.shows("read_file", `{"path":"`+path+`"}`, `print\('one'\)`)

	if names := s.toolNames(); !strings.Contains(names, "read_inbox") {
		t.Error(names)
	}
	s.shows("timer_create", `{"after_ms":1,"message":"look again"}`, "^set")
	d.awaitText(s, "read_inbox", toolArgs{"wait_ms": 1000}, "look again")

	read := `{"ref":"` + strings.Trim(ref[3:], " :") + `","charOffset":`
	s.shows("read_tool_output", read+`0}`, "charOffset 40960\n1\n")
	s.shows("read_tool_output", read+`40960}`, "advice: you have read 80 KiB")
	s.shows("read_tool_output", read+`81920}`, "advice: you have read 120 KiB.*stop paging")
}

// The guardrails are those of Relavium's tool registry.
func TestRelaviumToken(t *testing.T) {
	t.Parallel()
	d := sharedDev(t)
	c, _ := d.agent("ann")
	c.sh(t, "git init -q; mkdir sub; touch a; git add a")
	create := func(parent string, flags ...string) string {
		return d.commandAs(parent, append([]string{"token", "create", "--agent", "ann" + d.suffix}, flags...)...)
	}
	const denied = "^PERMISSION_DENIED"
	admin := d.ready.Token
	closed := create(admin, "--profile", "relavium")
	for _, token := range []string{closed, create(closed, "--allow-command", "pwd"), create(admin, "--profile", "relavium", "--tool", "*")} {
		s := d.mcpAt(t, token, "?profile=relavium")
		s.shows("run_command", `{"command":"pwd"}`, denied)
		s.shows("run_shell", `{"command":"pwd"}`, denied)
		s.shows("execute", `{"command":"pwd"}`, denied)
		s.shows("http_request", `{"url":"https://localhost"}`, denied)
		s.shows("git_commit", `{"message":"m"}`, "^APPROVAL_PENDING")
		s.shows("git_status", `{}`, "new file")
		s.shows("write_file", `{"path":"b","content":"x"}`, "bytesWritten")
		if got := d.commandAs(token, "run", "pwd"); !strings.Contains(got, "policy does not allow") {
			t.Error(got)
		}
	}
	listed := create(admin, "--profile", "relavium", "--allow-command", "pwd")
	s := d.mcpAt(t, listed, "?profile=relavium")
	s.shows("run_command", `{"command":"pwd"}`, `"stdout":"/workspace\\n"`)
	s.shows("run_command", `{"command":"id"}`, denied)
	s.shows("delete_file", `{"path":"b"}`, denied)
	id := s.shows("git_commit", `{"message":"m"}`, `ap_\w+`)
	d.commandAs(d.ready.Token, "approval", "approve", id)
	s.shows("git_commit", `{"message":"m"}`, `"exitCode":0`)
	text, out := d.mcpHTTP(t, listed).good("run_command", toolArgs{"program": "pwd", "cwd": "sub", "timeout_s": 600, "wait_ms": 30000})
	if e := c.get(t, out["id"].(string)); e.Command.TimeoutS != 30 || e.Stdout.GetText() != "/workspace\n" {
		t.Error(text, e)
	}
	for _, flags := range [][]string{{"--profile", "other"}, {"--profile", "relavium", "--admin"}} {
		if got := create(admin, flags...); !strings.Contains(got, "profile") || strings.HasPrefix(got, "sk_") {
			t.Error(flags, got)
		}
	}
}

package tools

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/e2e/internal/devtest"
)

func TestAllowedCommands(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c, free := d.Agent("ann")
	token := d.PolicyToken("", "--allow-command", `echo "a b"`, "--allow-command-glob", "cat *.txt", "--allow-command-glob", "printf x **")
	c.Sh(t, `git init -q; echo 1 >a.txt; git add .; printf '#!/bin/sh\necho $0 >>/workspace/ran; cat' >.git/hooks/pre-commit; chmod +x .git/hooks/pre-commit
		echo 'a.txt filter=x diff=x' >.gitattributes; echo 2 >a.txt
		for key in filter.x.clean diff.x.textconv core.fsmonitor; do git config $key "echo $key >>/workspace/ran; cat"; done`)
	s := d.MCPOverHTTP(t, token)
	const ran, denied = "completed", "^PERMISSION_DENIED"
	for argv, want := range map[string]string{`"echo","args":["a b"]`: ran, `"echo","args":["a","b"]`: denied, `"cat","args":["./a.txt"]`: ran, `"cat","args":["-a.txt"]`: denied,
		`"cat","args":["b","a.txt"]`: denied, `"printf","args":["x","-1","2"]`: ran, `"printf"`: denied, `"/run/skerry-tools/runnerd-tools"`: denied} {
		s.Shows("run_command", `{"wait_ms":30000,"program":`+argv+`}`, want)
	}
	d.MCPOverHTTP(t, d.PolicyToken(token, "--allow-command", "id")).Shows("run_command", `{"program":"id"}`, denied)
	fork := d.Command([]string{"SKERRY_TOKEN=" + token}, "agent", "fork", "child")
	for _, args := range []string{"sh id", "run id", "run --interactive cat a.txt", "env create --name e --language python", "npu submit smoke"} {
		if got := d.Command([]string{"SKERRY_TOKEN=" + regexp.MustCompile(`sk_\w+`).FindString(fork)}, strings.Fields(args)...); !strings.Contains(got, "policy does not allow") {
			t.Errorf("%s: %s", args, got)
		}
	}

	s.Shows("git_status", `{"command":"diff"}`, `"exitCode":0.*-1\\n\+2`)
	s.Shows("git_status", `{"args":["-v"]}`, "^INVALID_ARGUMENT: args")
	s.Shows("git_commit", `{"message":"m","files":["--amend"]}`, "^INVALID_ARGUMENT: files")
	s.Shows("git_commit", `{"message":"`+strings.Repeat("m", 16385)+`"}`, "^LIMIT_EXCEEDED: message")
	s.Shows("git_commit", `{"message":"`+strings.Repeat("m", 16384)+`","files":["a.txt"]}`, `"exitCode":0`)
	s.Shows("git_status", `{"command":"log"}`, "Author: Agent")
	s.Shows("read_file", `{"path":"ran"}`, "^NOT_FOUND")
	c.Write(t, "a.txt", "3")
	d.MCPOverHTTP(t, free).Shows("git_commit", `{"message":"m","files":["a.txt"]}`, `"exitCode":0`)
	s.Shows("read_file", `{"path":"ran"}`, "filter.x.clean.*pre-commit")
}

//skerry:test quick
func TestToolPolicyAndApproval(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	for _, flag := range []string{"--require-approval=run_shel", "--set-parameter=run_shell.npu=many", "--allow-command=a | b", "--allow-domain=https://a.example"} {
		if got := d.PolicyToken("", flag); strings.HasPrefix(got, "sk_") {
			t.Errorf("%s was accepted", flag)
		}
	}
	token := d.PolicyToken("", "--tool=write_file,execute,tool_*", "--require-approval=run_shell", "--set-parameter=write_file.path=only.txt")
	s := d.MCP(t, "SKERRY_TOKEN="+d.PolicyToken(token, "--tool=*", "--deny-tool=tool_search"))
	if got := s.ToolNames(); got != "tool_call write_file" {
		t.Error(got)
	}
	s.Shows("write_file", `{"PATH":"other","content":"hello"}`, "only.txt has 5 bytes")
	s.Shows("tool_call", `{"name":"read_file","arguments":{"path":"only.txt"}}`, "^PERMISSION_DENIED")
	_, err := s.ReadResource(t.Context(), &sdk.ReadResourceParams{URI: "skerry://files/only.txt"})
	for _, got := range []string{fmt.Sprint(err), d.Command([]string{"SKERRY_TOKEN=" + token}, "file", "cat", "only.txt")} {
		if !strings.Contains(got, "policy does not allow") {
			t.Error(got)
		}
	}

	const call = `{"command":"cat <only.txt"}`
	id := s.Shows("execute", call, `ap_\w+`)
	if list := d.Command(nil, "approval", "list"); !strings.Contains(list, id) || !strings.Contains(list, call) {
		t.Error(list)
	}
	d.Command([]string{"SKERRY_TOKEN=" + d.PolicyToken("")}, "approval", "approve", id)
	s.Shows("execute", call, "^APPROVAL_PENDING")
	d.Command(nil, "approval", "approve", id)
	s.Shows("execute", `{"command":"id"}`, "^APPROVAL_PENDING")
	s.Shows("execute", call, "^Exit code: 0\nhello")
	s.Shows("execute", call, "^APPROVAL_PENDING")
	d.Command(nil, "approval", "deny", id, "--reason", "once is enough")
	s.Shows("execute", call, "^PERMISSION_DENIED.*once is enough")
	d.MCPOverHTTP(t, d.PolicyToken("")).Shows("read_inbox", `{}`, "execute was approved.*execute was denied")
}

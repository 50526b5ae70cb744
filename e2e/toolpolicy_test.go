package e2e

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"
)

func (d *dev) policyToken(parent string, flags ...string) string {
	return d.command([]string{"SKERRY_TOKEN=" + cmp.Or(parent, d.ready.Token)}, append([]string{"token", "create", "--agent", "ann"}, flags...)...)
}

func TestAllowedCommands(t *testing.T) {
	t.Parallel()
	d := newDev(t)
	c, free := d.agent("ann")
	token := d.policyToken("", "--allow-command", `echo "a b"`, "--allow-command-glob", "cat *.txt", "--allow-command-glob", "printf x **")
	c.sh(t, `git init -q; echo 1 >a.txt; git add .; printf '#!/bin/sh\necho $0 >>/workspace/ran; cat' >.git/hooks/pre-commit; chmod +x .git/hooks/pre-commit
		echo 'a.txt filter=x diff=x' >.gitattributes; echo 2 >a.txt
		for key in filter.x.clean diff.x.textconv core.fsmonitor; do git config $key "echo $key >>/workspace/ran; cat"; done`)
	s := d.mcpHTTP(t, token)
	const ran, denied = "completed", "^PERMISSION_DENIED"
	for argv, want := range map[string]string{`"echo","args":["a b"]`: ran, `"echo","args":["a","b"]`: denied, `"cat","args":["./a.txt"]`: ran, `"cat","args":["-a.txt"]`: denied,
		`"cat","args":["b","a.txt"]`: denied, `"printf","args":["x","-1","2"]`: ran, `"printf"`: denied, `"/run/skerry-tools/runnerd-tools"`: denied} {
		s.shows("run_command", `{"wait_ms":30000,"program":`+argv+`}`, want)
	}
	d.mcpHTTP(t, d.policyToken(token, "--allow-command", "id")).shows("run_command", `{"program":"id"}`, denied)
	fork := d.command([]string{"SKERRY_TOKEN=" + token}, "agent", "fork", "child")
	for _, args := range []string{"sh id", "run id", "run --interactive cat a.txt", "env create --name e --language python", "npu submit smoke"} {
		if got := d.command([]string{"SKERRY_TOKEN=" + regexp.MustCompile(`sk_\w+`).FindString(fork)}, strings.Fields(args)...); !strings.Contains(got, "policy does not allow") {
			t.Errorf("%s: %s", args, got)
		}
	}

	s.shows("git_status", `{"command":"diff"}`, `"exitCode":0.*-1\\n\+2`)
	s.shows("git_status", `{"args":["-v"]}`, "^INVALID_ARGUMENT: args")
	s.shows("git_commit", `{"message":"m","files":["--amend"]}`, "^INVALID_ARGUMENT: files")
	s.shows("git_commit", `{"message":"`+strings.Repeat("m", 16385)+`"}`, "^LIMIT_EXCEEDED: message")
	s.shows("git_commit", `{"message":"`+strings.Repeat("m", 16384)+`","files":["a.txt"]}`, `"exitCode":0`)
	s.shows("git_status", `{"command":"log"}`, "Author: Agent")
	s.shows("read_file", `{"path":"ran"}`, "^NOT_FOUND")
	c.write(t, "a.txt", "3")
	d.mcpHTTP(t, free).shows("git_commit", `{"message":"m","files":["a.txt"]}`, `"exitCode":0`)
	s.shows("read_file", `{"path":"ran"}`, "filter.x.clean.*pre-commit")
}

func TestToolPolicyAndApproval(t *testing.T) {
	t.Parallel()
	d := newDev(t)
	for _, flag := range []string{"--require-approval=run_shel", "--set-parameter=run_shell.npu=many", "--allow-command=a | b", "--allow-domain=https://a.example"} {
		if got := d.policyToken("", flag); strings.HasPrefix(got, "sk_") {
			t.Errorf("%s was accepted", flag)
		}
	}
	token := d.policyToken("", "--tool=write_file,execute,tool_*", "--require-approval=run_shell", "--set-parameter=write_file.path=only.txt")
	s := d.mcp(t, "SKERRY_TOKEN="+d.policyToken(token, "--tool=*", "--deny-tool=tool_search"))
	if got := s.toolNames(); got != "tool_call write_file" {
		t.Error(got)
	}
	s.shows("write_file", `{"PATH":"other","content":"hello"}`, "only.txt has 5 bytes")
	s.shows("tool_call", `{"name":"read_file","arguments":{"path":"only.txt"}}`, "^PERMISSION_DENIED")
	_, err := s.ReadResource(t.Context(), &sdk.ReadResourceParams{URI: "skerry://files/only.txt"})
	for _, got := range []string{fmt.Sprint(err), d.command([]string{"SKERRY_TOKEN=" + token}, "file", "cat", "only.txt")} {
		if !strings.Contains(got, "policy does not allow") {
			t.Error(got)
		}
	}

	const call = `{"command":"cat <only.txt"}`
	id := s.shows("execute", call, `ap_\w+`)
	if list := d.command(nil, "approval", "list"); !strings.Contains(list, id) || !strings.Contains(list, call) {
		t.Error(list)
	}
	d.command([]string{"SKERRY_TOKEN=" + d.policyToken("")}, "approval", "approve", id)
	s.shows("execute", call, "^APPROVAL_PENDING")
	d.command(nil, "approval", "approve", id)
	s.shows("execute", `{"command":"id"}`, "^APPROVAL_PENDING")
	s.shows("execute", call, "^Exit code: 0\nhello")
	s.shows("execute", call, "^APPROVAL_PENDING")
	d.command(nil, "approval", "deny", id, "--reason", "once is enough")
	s.shows("execute", call, "^PERMISSION_DENIED.*once is enough")
	d.mcpHTTP(t, d.policyToken("")).shows("read_inbox", `{}`, "execute was approved.*execute was denied")
}

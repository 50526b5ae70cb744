package tools

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/modeltest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

//skerry:test quick
func TestTasks(t *testing.T) {
	t.Parallel()
	type m = map[string]any
	d := devtest.NewModelDev(t, devtest.ModelConfig(t, "", devtest.Obey))
	ada, _ := d.Agent("ada")
	narrow, err := ada.Tokens.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: "ada", Policy: &skerryv1.ToolPolicy{DeniedTools: []string{"edit_file"}}}))
	if err != nil {
		t.Fatal(err)
	}
	s := d.MCPAt(t, narrow.Msg.Secret, "?toolsets=all")
	ada.Sh(t, "mkdir -p data/.git; echo x > data/.git/HEAD; echo 20 > data/a; echo 22 > b; echo mine > private")
	run := func(status, prompt string, args m, parts ...string) m {
		t.Helper()
		args["description"], args["prompt"] = "test", prompt
		return s.WantTask(status, "task", args, parts...)
	}
	out := run("completed", devtest.ShellStep("echo seen: *; echo $(($(cat data/a) + $(cat b))) > sum"), m{"inputPaths": []string{"data", "/workspace/b"}}, "seen: b data\n", `"totalTokens":200`)
	ada.WantOutput(t, fmt.Sprintf("cd %s; ls; cat sum", out["outputPath"]), &skerryv1.RunOptions{}, "sum\n42\n")
	var types []string
	for line := range strings.Lines(ada.Read(t, out["transcript"].(string))) {
		var entry struct{ Type, Role string }
		json.Unmarshal([]byte(line), &entry)
		types = append(types, entry.Type+":"+entry.Role)
	}
	if fmt.Sprint(types) != "[message:user message:assistant tool_use: tool_result: message:assistant]" ||
		!strings.Contains(ada.Read(t, "agents/general-purpose/sessions/sessions.json"), out["agent_key"].(string)) {
		t.Errorf("transcript: %v", types)
	}
	out = run("completed", devtest.ShellStep("mkdir .git; touch .git/HEAD; echo new > f"), m{})
	ada.WantOutput(t, fmt.Sprintf("cat %s/f", out["outputPath"]), &skerryv1.RunOptions{}, "new\n")
	run("completed", devtest.ShellStep("echo left: $(ls -A | wc -l)")+"call nope {}\ncall read_file {bad", m{}, "left: 0", "unknown tool", "not a JSON object")
	for _, call := range []string{`task {"description":"x","prompt":"x"}`, `tool_call {"name":"fork_agent","arguments":{"name":"x"}}`, `edit_file {"path":"f","old_string":"a","new_string":"b"}`} {
		run("completed", "call "+call, m{}, problem.PermissionDenied)
	}
	run("completed", devtest.ShellStep("true"), m{"tools": []string{"read_file"}}, problem.PermissionDenied)
	run("failed", "call list_files {}", m{"max_turns": 1}, "1 turns")
	run("failed", "hang", m{"timeout_seconds": 1}, "time budget")
	one := []string{"x"}
	brief := m{"goal": "g", "constraints": one, "outputRequirements": one, "collaborationRules": one, "outputJsonSchema": m{"required": one}}
	run("completed", `say {"x":1}`, m{"brief": brief, "max_turns": 300, "timeout_seconds": 3600}, `"structured":{"x":1}`)
	run("failed", `say {"y":1}`, m{"brief": brief}, "violates")

	ada.Sh(t, "rm -r agents/*; echo mine > agents/general-purpose")
	run("failed", devtest.ShellStep("touch f"), m{}, "outputs remain in snapshot", "agents/general-purpose is a file")
	ada.WantOutput(t, "cat agents/*; rm -r agents", &skerryv1.RunOptions{}, "mine\n")

	_, before := s.Good("task_list", m{})
	s.WantReason(problem.NotFound, "inputPaths[1]", "task", m{"description": "x", "prompt": "x", "inputPaths": []string{"b", "absent"}})
	s.WantReason(problem.InvalidArgument, "tools[0]", "task", m{"description": "x", "prompt": "x", "tools": one})
	for field, value := range (m{"max_turns": 301, "timeout_seconds": 3601, "description": strings.Repeat("x", 81), "prompt": strings.Repeat("x", 20001),
		"inputPaths": make([]string, 51), "tools": make([]string, 33)}) {
		s.WantReason(problem.LimitExceeded, field, "task", m{"description": "x", "prompt": "x", field: value})
	}
	if _, after := s.Good("task_list", m{}); after["total"] != before["total"] {
		t.Errorf("a refused call left a task: %v", after)
	}
	_, bob := d.Agent("bob")
	d.MCPAt(t, bob, "").WantReason(problem.NotFound, "task_id", "task_output", m{"task_id": out["task_id"]})

	// Tasks use up neither the 100 children of an agent nor the 100 tokens of a token.
	for range suitetest.Size(1, 250) {
		run("completed", fmt.Sprintf("%-20000s", "say ok\n"), m{})
	}
	agents, err := rpc.NewAgentServiceClient(d.Connection(d.Ready.Token)).ListAgents(t.Context(), connect.NewRequest(&skerryv1.ListAgentsRequest{}))
	if err != nil || strings.Count(agents.Msg.String(), "ada.task") != 1 {
		t.Errorf("agents: %v, %v", agents, err)
	}
	tokens, err := ada.Tokens.ListTokens(t.Context(), connect.NewRequest(&skerryv1.ListTokensRequest{}))
	if err != nil {
		t.Fatal(err)
	}
	for _, token := range tokens.Msg.Tokens {
		if token.Description == out["task_id"] && token.Revoked == nil {
			t.Errorf("still valid: %v", token)
		}
	}
}

func TestSubagentSessionsSurviveARestart(t *testing.T) {
	t.Parallel()
	type m = map[string]any
	var calls atomic.Int32
	d := devtest.NewModelDev(t, devtest.ModelConfig(t, "", func(r modeltest.Request) modeltest.Reply {
		if n := calls.Add(1); n <= 2 {
			return []modeltest.Reply{{Status: 429}, {Text: "half", Cut: true}}[n-1]
		}
		return devtest.Obey(r)
	}))
	ada, token := d.Agent("ada")
	s := d.MCPAt(t, token, "?toolsets=agents")
	ada.Write(t, "subagents/critic.md", "---\ndescription: Reviews\n---\nBe critical.")
	s.WantTask("completed", "agent_spawn", m{"agent_id": "critic", "label": "c", "task": devtest.ShellStep("touch notes"), "timeout_seconds": 600}, "4 messages", "Be critical.")
	s.WantTask("completed", "invoke_agent", m{"nodeId": "critic", "input": devtest.ShellStep("echo seen: *")}, "4 messages", "seen: notes\n")
	s.WantReason(problem.AlreadyExists, "label", "agent_spawn", m{"agent_id": "critic", "label": "c"})
	s.WantReason(problem.NotFound, "agent_id", "agent_spawn", m{"agent_id": "absent"})
	key := s.WantTask("idle", "agent_spawn", m{"agent_id": "general-purpose"})["agent_key"]

	background := func(marker, then string) m {
		out := s.WantTask("running", "agent_send", m{"agent_key": key, "timeout_seconds": 0, "message": devtest.ShellStep("echo once >> "+marker+"; until [ -e go ]; do sleep 0.1; done") + then})
		ada.WantOutput(t, "until [ -e "+marker+" ]; do sleep 0.1; done", &skerryv1.RunOptions{Concurrent: new(true)}, "")
		return m{"task_id": out["task_id"]}
	}
	task := background("first", "hang")
	s.WantReason(problem.WorkspaceBusy, "", "agent_send", m{"agent_key": key, "message": "say hi"})
	s.WantTask("cancelled", "task_cancel", task)
	ada.Sh(t, "true") // would wait behind the subagent's command

	task = background("second", "")
	d.Kill()
	d.Start()
	ada, s = d.Client(token), d.MCPAt(t, token, "?toolsets=agents")
	ada.WantOutput(t, "touch go", &skerryv1.RunOptions{Concurrent: new(true)}, "")
	d.Eventually("the inbox reports the task", func() bool {
		text, _ := s.Good("read_inbox", m{"wait_ms": 1000})
		return strings.Contains(text, task["task_id"].(string))
	})
	s.WantTask("completed", "task_output", task)
	s.WantTask("completed", "task_cancel", task)
	ada.WantOutput(t, "cat second", &skerryv1.RunOptions{}, "once\n")
	s.WantTask("completed", "agent_send", m{"label": "c", "message": "again", "timeout_seconds": 600}, "6 messages")
	if text, out := s.Good("agent_list", m{}); out["total"] != 2.0 || fmt.Sprint(out["available"]) != "[general-purpose critic]" {
		t.Error(text)
	}
	if text, out := s.Good("task_list", m{"status_filter": "cancelled"}); out["total"] != 1.0 {
		t.Error(text)
	}
}

func TestCancelledTaskStopsCommandsOfAnyTool(t *testing.T) {
	t.Parallel()
	type m = map[string]any
	d := devtest.NewModelDev(t, devtest.ModelConfig(t, "", devtest.Obey))
	ada, token := d.Agent("ada")
	s := d.MCPAt(t, token, "?profile=agentscope")
	for i, call := range []string{
		`execute {"command":"touch %d; sleep 3000","timeout":3000}`,
		`tool_call {"name":"run_shell","arguments":{"command":"touch %d; sleep 3000","wait_ms":30000}}`,
	} {
		out := s.WantTask("running", "sessions_spawn", m{"agent_id": "general-purpose", "timeout_seconds": 0, "task": fmt.Sprintf("call "+call+"\nhang", i)})
		ada.WantOutput(t, fmt.Sprintf("until [ -e %d ]; do sleep 0.1; done", i), &skerryv1.RunOptions{Concurrent: new(true)}, "")
		s.WantTask("cancelled", "task_cancel", m{"task_id": out["task_id"]})
		d.Eventually("the subagent's command ends", func() bool {
			text, _ := s.Good("execution_status", m{"state": "running"})
			return !strings.Contains(text, "sleep 3000")
		})
		ada.WantOutput(t, "echo free", &skerryv1.RunOptions{}, "free\n")
	}
}

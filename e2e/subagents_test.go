package e2e

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/modeltest"
	"skerry.internal/internal/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// modelConfig serves a script and returns the runner configuration for it.
func modelConfig(t *testing.T, more string, script modeltest.Script) string {
	server := httptest.NewServer(modeltest.Script(func(r modeltest.Request) modeltest.Reply {
		if r.HTTP.Header.Get("Authorization") != "Bearer the-model-key" {
			return modeltest.Reply{Status: 401}
		}
		return script(r)
	}))
	t.Cleanup(server.Close)
	return fmt.Sprintf("tools: {model: {url: '%s/v1', name: scripted, key_file: '%s', %s}}\n", server.URL, writeFile(t, t.TempDir()+"/key", "the-model-key\n"), more)
}

func newModelDev(t *testing.T, config string) *dev {
	return newDevWith(t, []string{"--runner-config", writeFile(t, t.TempDir()+"/runnerd.yaml", config)})
}

// obey makes one call for each line "call TOOL ARGUMENTS" of the latest prompt, and
// then answers with the results. "say TEXT" answers and "hang" does not.
func obey(r modeltest.Request) modeltest.Reply {
	var lines, results []string
	for _, m := range r.Messages {
		switch m.Role {
		case "user":
			lines, results = strings.Split(m.Content+"\n", "\n"), nil
		case "tool":
			results = append(results, m.Content)
		}
	}
	switch verb, rest, _ := strings.Cut(lines[len(results)], " "); verb {
	case "call":
		tool, arguments, _ := strings.Cut(rest, " ")
		return modeltest.Reply{Tool: tool, Arguments: arguments}
	case "say", "hang":
		return modeltest.Reply{Text: rest, Hang: verb == "hang"}
	}
	return modeltest.Reply{Text: fmt.Sprintf("%d messages; %s\n%s", len(r.Messages), r.Messages[0].Content, strings.Join(results, "\n"))}
}

func shellStep(command string) string {
	return fmt.Sprintf("call run_shell {\"command\": %q, \"wait_ms\": 30000}\n", command)
}

// wantTask calls a tool and checks the task's status and parts of the text.
func (s mcpSession) wantTask(status, tool string, args map[string]any, parts ...string) map[string]any {
	s.t.Helper()
	text, out := s.good(tool, args)
	for _, part := range append(parts, "") {
		if out["status"] != status || !strings.Contains(text, part) {
			s.t.Fatalf("%s: want %s with %q, got %s", tool, status, part, text)
		}
	}
	return out
}

func TestTasks(t *testing.T) {
	t.Parallel()
	type m = map[string]any
	d := newModelDev(t, modelConfig(t, "", obey))
	ada, _ := d.agent("ada")
	narrow, err := ada.tok.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: "ada", Policy: &skerryv1.ToolPolicy{DeniedTools: []string{"edit_file"}}}))
	if err != nil {
		t.Fatal(err)
	}
	s := d.mcpAt(t, narrow.Msg.Secret, "?toolsets=all")
	ada.sh(t, "mkdir -p data/.git; echo x > data/.git/HEAD; echo 20 > data/a; echo 22 > b; echo mine > private")
	run := func(status, prompt string, args m, parts ...string) m {
		t.Helper()
		args["description"], args["prompt"] = "test", prompt
		return s.wantTask(status, "task", args, parts...)
	}
	out := run("completed", shellStep("echo seen: *; echo $(($(cat data/a) + $(cat b))) > sum"), m{"inputPaths": []string{"data", "/workspace/b"}}, "seen: b data\n", `"totalTokens":200`)
	ada.wantOutput(t, fmt.Sprintf("cd %s; ls; cat sum", out["outputPath"]), &skerryv1.RunOptions{}, "sum\n42\n")
	var types []string
	for line := range strings.Lines(ada.read(t, out["transcript"].(string))) {
		var entry struct{ Type, Role string }
		json.Unmarshal([]byte(line), &entry)
		types = append(types, entry.Type+":"+entry.Role)
	}
	if fmt.Sprint(types) != "[message:user message:assistant tool_use: tool_result: message:assistant]" ||
		!strings.Contains(ada.read(t, "agents/general-purpose/sessions/sessions.json"), out["agent_key"].(string)) {
		t.Errorf("transcript: %v", types)
	}
	out = run("completed", shellStep("mkdir .git; touch .git/HEAD; echo new > f"), m{})
	ada.wantOutput(t, fmt.Sprintf("cat %s/f", out["outputPath"]), &skerryv1.RunOptions{}, "new\n")
	run("completed", shellStep("echo left: $(ls -A | wc -l)")+"call nope {}\ncall read_file {bad", m{}, "left: 0", "unknown tool", "not a JSON object")
	for _, call := range []string{`task {"description":"x","prompt":"x"}`, `tool_call {"name":"fork_agent","arguments":{"name":"x"}}`, `edit_file {"path":"f","old_string":"a","new_string":"b"}`} {
		run("completed", "call "+call, m{}, problem.PermissionDenied)
	}
	run("completed", shellStep("true"), m{"tools": []string{"read_file"}}, problem.PermissionDenied)
	run("failed", "call list_files {}", m{"max_turns": 1}, "1 turns")
	run("failed", "hang", m{"timeout_seconds": 1}, "time budget")
	one := []string{"x"}
	brief := m{"goal": "g", "constraints": one, "outputRequirements": one, "collaborationRules": one, "outputJsonSchema": m{"required": one}}
	run("completed", `say {"x":1}`, m{"brief": brief, "max_turns": 300, "timeout_seconds": 3600}, `"structured":{"x":1}`)
	run("failed", `say {"y":1}`, m{"brief": brief}, "violates")

	ada.sh(t, "rm -r agents/*; echo mine > agents/general-purpose")
	run("failed", shellStep("touch f"), m{}, "outputs remain in snapshot", "agents/general-purpose is a file")
	ada.wantOutput(t, "cat agents/*; rm -r agents", &skerryv1.RunOptions{}, "mine\n")

	_, before := s.good("task_list", m{})
	s.wantReason(problem.NotFound, "inputPaths[1]", "task", m{"description": "x", "prompt": "x", "inputPaths": []string{"b", "absent"}})
	s.wantReason(problem.InvalidArgument, "tools[0]", "task", m{"description": "x", "prompt": "x", "tools": one})
	for field, value := range (m{"max_turns": 301, "timeout_seconds": 3601, "description": strings.Repeat("x", 81), "prompt": strings.Repeat("x", 20001),
		"inputPaths": make([]string, 51), "tools": make([]string, 33)}) {
		s.wantReason(problem.LimitExceeded, field, "task", m{"description": "x", "prompt": "x", field: value})
	}
	if _, after := s.good("task_list", m{}); after["total"] != before["total"] {
		t.Errorf("a refused call left a task: %v", after)
	}
	_, bob := d.agent("bob")
	d.mcpAt(t, bob, "").wantReason(problem.NotFound, "task_id", "task_output", m{"task_id": out["task_id"]})

	// Tasks use up neither the 100 children of an agent nor the 100 tokens of a token.
	for range suitetest.Size(1, 250) {
		run("completed", fmt.Sprintf("%-20000s", "say ok\n"), m{})
	}
	agents, err := rpc.NewAgentServiceClient(d.connection(d.ready.Token)).ListAgents(t.Context(), connect.NewRequest(&skerryv1.ListAgentsRequest{}))
	if err != nil || strings.Count(agents.Msg.String(), "ada.task") != 1 {
		t.Errorf("agents: %v, %v", agents, err)
	}
	tokens, err := ada.tok.ListTokens(t.Context(), connect.NewRequest(&skerryv1.ListTokensRequest{}))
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
	d := newModelDev(t, modelConfig(t, "", func(r modeltest.Request) modeltest.Reply {
		if n := calls.Add(1); n <= 2 {
			return []modeltest.Reply{{Status: 429}, {Text: "half", Cut: true}}[n-1]
		}
		return obey(r)
	}))
	ada, token := d.agent("ada")
	s := d.mcpAt(t, token, "?toolsets=agents")
	ada.write(t, "subagents/critic.md", "---\ndescription: Reviews\n---\nBe critical.")
	s.wantTask("completed", "agent_spawn", m{"agent_id": "critic", "label": "c", "task": shellStep("touch notes"), "timeout_seconds": 600}, "4 messages", "Be critical.")
	s.wantTask("completed", "invoke_agent", m{"nodeId": "critic", "input": shellStep("echo seen: *")}, "4 messages", "seen: notes\n")
	s.wantReason(problem.AlreadyExists, "label", "agent_spawn", m{"agent_id": "critic", "label": "c"})
	s.wantReason(problem.NotFound, "agent_id", "agent_spawn", m{"agent_id": "absent"})
	key := s.wantTask("idle", "agent_spawn", m{"agent_id": "general-purpose"})["agent_key"]

	background := func(marker, then string) m {
		out := s.wantTask("running", "agent_send", m{"agent_key": key, "timeout_seconds": 0, "message": shellStep("echo once >> "+marker+"; until [ -e go ]; do sleep 0.1; done") + then})
		ada.wantOutput(t, "until [ -e "+marker+" ]; do sleep 0.1; done", &skerryv1.RunOptions{Concurrent: new(true)}, "")
		return m{"task_id": out["task_id"]}
	}
	task := background("first", "hang")
	s.wantReason(problem.WorkspaceBusy, "", "agent_send", m{"agent_key": key, "message": "say hi"})
	s.wantTask("cancelled", "task_cancel", task)
	ada.sh(t, "true") // would wait behind the subagent's command

	task = background("second", "")
	d.kill()
	d.start()
	ada, s = d.client(token), d.mcpAt(t, token, "?toolsets=agents")
	ada.wantOutput(t, "touch go", &skerryv1.RunOptions{Concurrent: new(true)}, "")
	d.eventually("the inbox reports the task", func() bool {
		text, _ := s.good("read_inbox", m{"wait_ms": 1000})
		return strings.Contains(text, task["task_id"].(string))
	})
	s.wantTask("completed", "task_output", task)
	s.wantTask("completed", "task_cancel", task)
	ada.wantOutput(t, "cat second", &skerryv1.RunOptions{}, "once\n")
	s.wantTask("completed", "agent_send", m{"label": "c", "message": "again", "timeout_seconds": 600}, "6 messages")
	if text, out := s.good("agent_list", m{}); out["total"] != 2.0 || fmt.Sprint(out["available"]) != "[general-purpose critic]" {
		t.Error(text)
	}
	if text, out := s.good("task_list", m{"status_filter": "cancelled"}); out["total"] != 1.0 {
		t.Error(text)
	}
}

func TestCancelledTaskStopsCommandsOfAnyTool(t *testing.T) {
	t.Parallel()
	type m = map[string]any
	d := newModelDev(t, modelConfig(t, "", obey))
	ada, token := d.agent("ada")
	s := d.mcpAt(t, token, "?profile=agentscope")
	for i, call := range []string{
		`execute {"command":"touch %d; sleep 3000","timeout":3000}`,
		`tool_call {"name":"run_shell","arguments":{"command":"touch %d; sleep 3000","wait_ms":30000}}`,
	} {
		out := s.wantTask("running", "sessions_spawn", m{"agent_id": "general-purpose", "timeout_seconds": 0, "task": fmt.Sprintf("call "+call+"\nhang", i)})
		ada.wantOutput(t, fmt.Sprintf("until [ -e %d ]; do sleep 0.1; done", i), &skerryv1.RunOptions{Concurrent: new(true)}, "")
		s.wantTask("cancelled", "task_cancel", m{"task_id": out["task_id"]})
		d.eventually("the subagent's command ends", func() bool {
			text, _ := s.good("execution_status", m{"state": "running"})
			return !strings.Contains(text, "sleep 3000")
		})
		ada.wantOutput(t, "echo free", &skerryv1.RunOptions{}, "free\n")
	}
}

package tools

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

//skerry:test quick
func TestMemoryTools(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c, token := d.Agent("ann")
	s := d.MCP(t, "SKERRY_TOKEN="+token)
	if names := s.ToolNames(); strings.Contains(names, "memory_") || !strings.Contains(d.MCPAt(t, token, "?toolsets=git,memory").ToolNames(), "memory_search") {
		t.Error(names)
	}
	s.Shows("tool_search", `{"query":"+memory search"}`, `"name":"memory_search".*"name":"memory_get"`)
	for query, tool := range map[string]string{"plans": "update_plan", "notices": "notify", "save a note": "memory_search", "select:git_commit": "git_commit"} {
		s.Shows("tool_search", `{"query":"`+query+`"}`, `"name":"`+tool+`"`)
	}
	s.Shows("tool_call", `{"name":"memory_search","arguments":"{\"query\":\"x\"}"}`, `{"hits":\[\]}`)
	s.Shows("write_file", `{"path":"memory/archive/2030-01-31.md","content":"# log\r\n学习率太高导致发散\r\n","encoding":"gbk"}`, "^wrote")
	c.Write(t, "MEMORY.md", "\uFEFFuse warmup\r\nthen decay\r\n")
	s.Shows("memory_search", `{"query":"发散"}`, `2030-01-31.md","lineNumber":2,"content":"学习率太高导致发散"`)
	s.Shows("memory_get", `{"path":"MEMORY.md","startLine":2,"endLine":99}`, `\n2\|then decay\n`)
	s.Shows("memory_get", `{"path":"MEMORY.md","startLine":3,"endLine":3}`, "^INVALID_ARGUMENT: startLine")
	c.Sh(t, "rm -r memory; echo 1 >loss.csv # warmup")
	s.Shows("memory_search", `{"query":"发散 warmup"}`, `\[{"path":"MEMORY.md","lineNumber":1,"content":"use warmup"[^{]*$`)

	c.Write(t, "agents/main/sessions/s1.log.jsonl", `{"type":"message","id":"m1","role":"user","content":"\u6e29\u5ea6 Needle`+strings.Repeat("x", 600)+"\"}\r\n{\"ty")
	s.Shows("session_search", `{"query":"温度 needle"}`, `"id":"m1","role":"user","content":"温度 Needlex{191}"`)
	s.Shows("session_history", `{"agentId":"main","sessionId":"s1"}`, `Needlex{491}".*"unreadableLines":1`)
	s.Shows("session_list", `{"agentId":"main"}`, `\[{"id":"s1","updatedAt"`)
	c.Write(t, "agents/main/sessions/sessions.json", `{"version":1,"sessions":{"s1":{"summary":"heat"}}}`)
	s.Shows("session_list", `{"agentId":"main"}`, `"summary":"heat"`)

	plan := func(steps, chars int) string {
		return `{"plan":[` + strings.Repeat(`{"step":"`+strings.Repeat("𠮷", chars)+`","status":"pending"},`, steps-1) + `{"step":"tune warmup","status":"in_progress"}]}`
	}
	s.Shows("update_plan", plan(20, 1000), "tune warmup")
	s.Shows("update_plan", plan(21, 1), "^LIMIT_EXCEEDED: plan:")
	s.Shows("update_plan", plan(2, 1001), `^LIMIT_EXCEEDED: plan\[0\].step`)
	s.Shows("declare_artifact", `{"path":"loss.csv","description":"with Warmup"}`, "loss.csv")
	s.Shows("query_graph", `{"query":"WARMUP"}`, `"artifact".*"plan".*"execution".*"total":3`)
	s.Shows("query_graph", `{"query":"loss.csv"}`, `"artifact".*"execution"`)
	for project, total := range map[string]string{"default": "2", "other": "0"} {
		other := d.MCPOverHTTP(t, d.Command(nil, "token", "create", "--agent", project, "--project", project))
		other.Shows("query_graph", `{"query":"warmup"}`, `"total":`+total)
		other.Shows("memory_search", `{"query":"warmup"}`, `{"hits":\[\]}`)
	}
	s.Shows("update_plan", `{"plan":[]}`, `{"plan":\[\]}`)
	s.Shows("query_graph", `{"query":"tune"}`, `"total":0`)
}

func TestProfiles(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	c, token := d.Agent("ann")
	c.Sh(t, `mkdir a z; seq 0 4999 >a/n.txt; echo hi >a/o.txt; printf '\0' >a/b; ln -s n.txt a/link; head -c 1048576 <(yes 1234567) >z/big; cd z; touch {1..999}`)
	d.MCPAt(t, token, "?profile=sciencediscovery").Shows("list_files", `{}`, "^a/b\na/n.txt\na/o.txt\n(z/\\d+\n){497}.only")

	s := d.MCPAt(t, token, "?profile=agentscope")
	s.Shows("read_file", `{"path":"a/n.txt","offset":1,"limit":2}`, "^1\n2\n\n$")
	s.Shows("read_file", `{"path":"a/n.txt","limit":0}`, "^0\n.*\n4999\n")
	s.Shows("read_file", `{"path":"z/big"}`, "^1234567")
	s.Shows("write_file", `{"path":"a/n.txt","content":""}`, "^ALREADY_EXISTS: path: \\S*n.txt exists\n.*remedy: change the file with edit_file")
	s.Shows("sessions_spawn", `{"agent_id":"general-purpose"}`, "^TOOL_UNAVAILABLE.*tools.model")
	s.Shows("execute", `{"command":"echo >>big; echo 1 >&2; false; pwd; exit 3","working_directory":"z"}`, "^Exit code: 3\n1\n/workspace/z\n")
	s.Shows("execute", `{"command":"sleep 600","timeout":1}`, "^Exit code: -1.*timed.out")
	s.Shows("execute", `{"command":"pwd","working_directory":"~"}`, "^INVALID_ARGUMENT: working_directory")
	s.Shows("execute", `{"command":"#`+strings.Repeat("x", 19899)+`"}`, "^Exit code: 0")
	s.Shows("read_file", `{"path":"z/big"}`, "^LIMIT_EXCEEDED")

	s = d.MCPAt(t, token, "?profile=relavium")
	if got := s.ToolNames(); got != "git_commit git_status list_directory notify read_file read_inbox read_media read_tool_output run_command write_file" {
		t.Error(got)
	}
	s.Shows("list_directory", `{"path":"z"}`, `"name":"big".*"truncated":false`)
	s.Shows("write_file", `{"path":"z/d/f","content":"a"}`, "^INVALID_ARGUMENT: createDirs")
	s.Shows("write_file", `{"path":"z/d/f","content":"a","createDirs":true}`, `{"bytesWritten":1,"path":"z/d/f"}`)
	s.Shows("list_directory", `{"path":"z"}`, `"truncated":true`)
	s.Shows("list_directory", `{"path":"."}`, `"name":"a","sizeBytes":\d+,"type":"directory"`)
	s.Shows("read_file", `{"path":"a/*.txt","glob":true}`, `4999.*a/o.txt <==\\nhi`)
	s.Shows("read_file", `{"path":"a"}`, "^NOT_A_FILE.*list it with list_directory")
	s.Shows("read_file", `{"path":"a/b"}`, `"content":"media://sha256-`)
	s.Shows("run_command", `{"command":"echo","args":["$HOME"]}`, `"exitCode":0,"stderr":"","stdout":"\$HOME\\n"`)
	s.Shows("run_command", `{"command":"nosuch"}`, `"stderr":"runnerd-shim: execute nosuch: no such file.*not found: execute nosuch\b`)
	s.Shows("execute", `{"command":"pwd","working_directory":"nodir"}`, "/workspace/nodir: chdir: no such file.*can't chdir to /workspace/nodir")
	s.Shows("run_command", `{"command":"env","env":{"A":"b"}}`, "^INVALID_ARGUMENT: env")
}

func TestPeopleTools(t *testing.T) {
	d, dir := devtest.New(t), t.TempDir()
	s := d.MCP(t)
	s.Shows("read_clipboard", `{}`, "^TOOL_UNAVAILABLE.*--desktop")
	for name, script := range map[string]string{"notify-send": `printf '%s|' "$@" >"$PATH/shown"`, "xclip": `read -r line <"$PATH/shown"; echo "$line"`} {
		if out, err := exec.Command("sh", "-c", `printf '#!/bin/sh\n%s\n' "$1" >"$0"; chmod +x "$0"`, filepath.Join(dir, name), script).CombinedOutput(); err != nil {
			t.Fatal(out, err)
		}
	}
	d.Command([]string{"PATH=" + dir}, "mcp", "--desktop", "call", "notify", `{"title":"-t","body":"<b>$(id)"}`)
	if got := d.Command([]string{"PATH=" + dir}, "mcp", "--desktop", "call", "read_clipboard"); got != "--app-name=Skerry|--|-t|&lt;b&gt;$(id)|" {
		t.Error(got)
	}
	s.Shows("read_inbox", `{}`, "notice  dev  -t: <b>")
}

//skerry:test exempt=restarted: it needs a worker process that is still alive, to fill the limit
func TestWorkersMakeRoomAndRebuildTheirIndex(t *testing.T) {
	config := filepath.Join(t.TempDir(), "runnerd.yaml")
	devtest.WriteFile(t, config, "tools: {max_workers: 1}\n")
	d := devtest.NewWith(t, []string{"--runner-config", config})
	c, token := d.Agent("ann")
	ann, other := d.MCPOverHTTP(t, token), d.MCPOverHTTP(t, d.Ready.Token)
	c.Write(t, "MEMORY.md", "needle")
	ann.Shows("memory_search", `{"query":"needle"}`, "MEMORY.md")
	indexes, err := filepath.Glob(filepath.Join(d.Dir, "data/*/workers/state/*/*.db"))
	if err != nil || len(indexes) != 1 {
		t.Fatal(indexes, err)
	}
	devtest.WriteFile(t, indexes[0], strings.Repeat("damaged", 1000))
	for _, s := range []devtest.MCPSession{other, ann} {
		s.Shows("memory_search", `{"query":"needle"}`, "^LIMIT_EXCEEDED.*max_workers")
		d.Eventually("the idle worker exits", func() bool { return !strings.HasPrefix(s.Shows("memory_search", `{"query":"needle"}`, ".*"), "LIMIT") })
	}
	ann.Shows("memory_search", `{"query":"needle"}`, `"MEMORY.md".*"rank":-`)
}

func TestContainerdRunsWorkers(t *testing.T) {
	t.Parallel()
	d, ctrd := devtest.NewContainerdDev(t, "")
	d.Admin().Write(t, "MEMORY.md", "needle")
	d.MCPOverHTTP(t, d.Ready.Token).Shows("memory_search", `{"query":"needle"}`, "MEMORY.md")
	d.Kill()
	d.Start()
	devtest.NoContainers(d, ctrd)
}

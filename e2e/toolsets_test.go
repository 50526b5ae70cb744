package e2e

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// shows calls a tool with JSON arguments. The text of its result or error must match a pattern.
func (s mcpSession) shows(tool, arguments, pattern string) string {
	s.t.Helper()
	var args map[string]any
	if err := json.Unmarshal([]byte(arguments), &args); err != nil {
		s.t.Fatal(err)
	}
	text, _, _ := s.tool(tool, args)
	re := regexp.MustCompile("(?s)" + pattern)
	if !re.MatchString(text) {
		s.t.Errorf("%s %.200s: want %s in %.1000s", tool, arguments, pattern, text)
	}
	return re.FindString(text)
}

func (s mcpSession) toolNames() string {
	var names []string
	for tool, err := range s.Tools(s.t.Context(), nil) {
		if err != nil {
			s.t.Fatal(err)
		}
		names = append(names, tool.Name)
	}
	return strings.Join(names, " ")
}

// command runs the CLI and returns its output, or its error message.
func (d *dev) command(env []string, args ...string) string {
	cmd := exec.Command(filepath.Join(binDir, "skerry"), args...)
	cmd.Env = append(d.env(), env...)
	out, _ := cmd.CombinedOutput()
	return strings.TrimSpace(string(out))
}

func TestMemoryTools(t *testing.T) {
	t.Parallel()
	d := newDev(t)
	c, token := d.agent("ann")
	s := d.mcp(t, "SKERRY_TOKEN="+token)
	if names := s.toolNames(); strings.Contains(names, "memory_") || !strings.Contains(d.mcpAt(t, token, "?toolsets=git,memory").toolNames(), "memory_search") {
		t.Error(names)
	}
	s.shows("tool_search", `{"query":"+memory search"}`, `"name":"memory_search".*"name":"memory_get"`)
	for query, tool := range map[string]string{"plans": "update_plan", "notices": "notify", "save a note": "memory_search", "select:git_commit": "git_commit"} {
		s.shows("tool_search", `{"query":"`+query+`"}`, `"name":"`+tool+`"`)
	}
	s.shows("tool_call", `{"name":"memory_search","arguments":"{\"query\":\"x\"}"}`, `{"hits":\[\]}`)
	s.shows("write_file", `{"path":"memory/archive/2030-01-31.md","content":"# log\r\n学习率太高导致发散\r\n","encoding":"gbk"}`, "^wrote")
	c.write(t, "MEMORY.md", "\uFEFFuse warmup\r\nthen decay\r\n")
	s.shows("memory_search", `{"query":"发散"}`, `2030-01-31.md","lineNumber":2,"content":"学习率太高导致发散"`)
	s.shows("memory_get", `{"path":"MEMORY.md","startLine":2,"endLine":99}`, `\n2\|then decay\n`)
	s.shows("memory_get", `{"path":"MEMORY.md","startLine":3,"endLine":3}`, "^INVALID_ARGUMENT: startLine")
	c.sh(t, "rm -r memory; echo 1 >loss.csv # warmup")
	s.shows("memory_search", `{"query":"发散 warmup"}`, `\[{"path":"MEMORY.md","lineNumber":1,"content":"use warmup"[^{]*$`)

	c.write(t, "agents/main/sessions/s1.log.jsonl", `{"type":"message","id":"m1","role":"user","content":"\u6e29\u5ea6 Needle`+strings.Repeat("x", 600)+"\"}\r\n{\"ty")
	s.shows("session_search", `{"query":"温度 needle"}`, `"id":"m1","role":"user","content":"温度 Needlex{191}"`)
	s.shows("session_history", `{"agentId":"main","sessionId":"s1"}`, `Needlex{491}".*"unreadableLines":1`)
	s.shows("session_list", `{"agentId":"main"}`, `\[{"id":"s1","updatedAt"`)
	c.write(t, "agents/main/sessions/sessions.json", `{"version":1,"sessions":{"s1":{"summary":"heat"}}}`)
	s.shows("session_list", `{"agentId":"main"}`, `"summary":"heat"`)

	plan := func(steps, chars int) string {
		return `{"plan":[` + strings.Repeat(`{"step":"`+strings.Repeat("𠮷", chars)+`","status":"pending"},`, steps-1) + `{"step":"tune warmup","status":"in_progress"}]}`
	}
	s.shows("update_plan", plan(20, 1000), "tune warmup")
	s.shows("update_plan", plan(21, 1), "^LIMIT_EXCEEDED: plan:")
	s.shows("update_plan", plan(2, 1001), `^LIMIT_EXCEEDED: plan\[0\].step`)
	s.shows("declare_artifact", `{"path":"loss.csv","description":"with Warmup"}`, "loss.csv")
	s.shows("query_graph", `{"query":"WARMUP"}`, `"artifact".*"plan".*"execution".*"total":3`)
	s.shows("query_graph", `{"query":"loss.csv"}`, `"artifact".*"execution"`)
	for project, total := range map[string]string{"default": "2", "other": "0"} {
		other := d.mcpHTTP(t, d.command(nil, "token", "create", "--agent", project, "--project", project))
		other.shows("query_graph", `{"query":"warmup"}`, `"total":`+total)
		other.shows("memory_search", `{"query":"warmup"}`, `{"hits":\[\]}`)
	}
	s.shows("update_plan", `{"plan":[]}`, `{"plan":\[\]}`)
	s.shows("query_graph", `{"query":"tune"}`, `"total":0`)
}

func TestProfiles(t *testing.T) {
	t.Parallel()
	d := sharedDev(t)
	c, token := d.agent("ann")
	c.sh(t, `mkdir a z; seq 0 4999 >a/n.txt; echo hi >a/o.txt; printf '\0' >a/b; ln -s n.txt a/link; head -c 1048576 <(yes 1234567) >z/big; cd z; touch {1..999}`)
	d.mcpAt(t, token, "?profile=sciencediscovery").shows("list_files", `{}`, "^a/b\na/n.txt\na/o.txt\n(z/\\d+\n){497}.only")

	s := d.mcpAt(t, token, "?profile=agentscope")
	s.shows("read_file", `{"path":"a/n.txt","offset":1,"limit":2}`, "^1\n2\n\n$")
	s.shows("read_file", `{"path":"a/n.txt","limit":0}`, "^0\n.*\n4999\n")
	s.shows("read_file", `{"path":"z/big"}`, "^1234567")
	s.shows("write_file", `{"path":"a/n.txt","content":""}`, "^ALREADY_EXISTS: path: \\S*n.txt exists\n.*remedy: change the file with edit_file")
	s.shows("sessions_spawn", `{"agent_id":"general-purpose"}`, "^TOOL_UNAVAILABLE.*tools.model")
	s.shows("execute", `{"command":"echo >>big; echo 1 >&2; false; pwd; exit 3","working_directory":"z"}`, "^Exit code: 3\n1\n/workspace/z\n")
	s.shows("execute", `{"command":"sleep 600","timeout":1}`, "^Exit code: -1.*timed.out")
	s.shows("execute", `{"command":"pwd","working_directory":"~"}`, "^INVALID_ARGUMENT: working_directory")
	s.shows("execute", `{"command":"#`+strings.Repeat("x", 19899)+`"}`, "^Exit code: 0")
	s.shows("read_file", `{"path":"z/big"}`, "^LIMIT_EXCEEDED")

	s = d.mcpAt(t, token, "?profile=relavium")
	if got := s.toolNames(); got != "git_commit git_status list_directory notify read_file read_inbox read_media read_tool_output run_command write_file" {
		t.Error(got)
	}
	s.shows("list_directory", `{"path":"z"}`, `"name":"big".*"truncated":false`)
	s.shows("write_file", `{"path":"z/d/f","content":"a"}`, "^INVALID_ARGUMENT: createDirs")
	s.shows("write_file", `{"path":"z/d/f","content":"a","createDirs":true}`, `{"bytesWritten":1,"path":"z/d/f"}`)
	s.shows("list_directory", `{"path":"z"}`, `"truncated":true`)
	s.shows("list_directory", `{"path":"."}`, `"name":"a","sizeBytes":\d+,"type":"directory"`)
	s.shows("read_file", `{"path":"a/*.txt","glob":true}`, `4999.*a/o.txt <==\\nhi`)
	s.shows("read_file", `{"path":"a"}`, "^NOT_A_FILE.*list it with list_directory")
	s.shows("read_file", `{"path":"a/b"}`, `"content":"media://sha256-`)
	s.shows("run_command", `{"command":"echo","args":["$HOME"]}`, `"exitCode":0,"stderr":"","stdout":"\$HOME\\n"`)
	s.shows("run_command", `{"command":"nosuch"}`, `"stderr":"runnerd-shim: execute nosuch: no such file.*not found: execute nosuch\b`)
	s.shows("execute", `{"command":"pwd","working_directory":"nodir"}`, "/workspace/nodir: chdir: no such file.*can't chdir to /workspace/nodir")
	s.shows("run_command", `{"command":"env","env":{"A":"b"}}`, "^INVALID_ARGUMENT: env")
}

func TestPeopleTools(t *testing.T) {
	d, dir := newDev(t), t.TempDir()
	s := d.mcp(t)
	s.shows("read_clipboard", `{}`, "^TOOL_UNAVAILABLE.*--desktop")
	for name, script := range map[string]string{"notify-send": `printf '%s|' "$@" >"$PATH/shown"`, "xclip": `read -r line <"$PATH/shown"; echo "$line"`} {
		if out, err := exec.Command("sh", "-c", `printf '#!/bin/sh\n%s\n' "$1" >"$0"; chmod +x "$0"`, filepath.Join(dir, name), script).CombinedOutput(); err != nil {
			t.Fatal(out, err)
		}
	}
	d.command([]string{"PATH=" + dir}, "mcp", "--desktop", "call", "notify", `{"title":"-t","body":"<b>$(id)"}`)
	if got := d.command([]string{"PATH=" + dir}, "mcp", "--desktop", "call", "read_clipboard"); got != "--app-name=Skerry|--|-t|&lt;b&gt;$(id)|" {
		t.Error(got)
	}
	s.shows("read_inbox", `{}`, "notice  dev  -t: <b>")
}

func TestWorkersMakeRoomAndRebuildTheirIndex(t *testing.T) {
	config := filepath.Join(t.TempDir(), "runnerd.yaml")
	writeFile(t, config, "tools: {max_workers: 1}\n")
	d := newDevWith(t, []string{"--runner-config", config})
	c, token := d.agent("ann")
	ann, other := d.mcpHTTP(t, token), d.mcpHTTP(t, d.ready.Token)
	c.write(t, "MEMORY.md", "needle")
	ann.shows("memory_search", `{"query":"needle"}`, "MEMORY.md")
	indexes, err := filepath.Glob(filepath.Join(d.dir, "data/*/workers/state/*/*.db"))
	if err != nil || len(indexes) != 1 {
		t.Fatal(indexes, err)
	}
	writeFile(t, indexes[0], strings.Repeat("damaged", 1000))
	for _, s := range []mcpSession{other, ann} {
		s.shows("memory_search", `{"query":"needle"}`, "^LIMIT_EXCEEDED.*max_workers")
		d.eventually("the idle worker exits", func() bool { return !strings.HasPrefix(s.shows("memory_search", `{"query":"needle"}`, ".*"), "LIMIT") })
	}
	ann.shows("memory_search", `{"query":"needle"}`, `"MEMORY.md".*"rank":-`)
}

func TestContainerdRunsWorkers(t *testing.T) {
	t.Parallel()
	d, ctrd := newContainerdDev(t, "")
	d.admin().write(t, "MEMORY.md", "needle")
	d.mcpHTTP(t, d.ready.Token).shows("memory_search", `{"query":"needle"}`, "MEMORY.md")
	d.kill()
	d.start()
	noContainers(d, ctrd)
}

package e2e

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"image"
	"image/png"
	"strings"
	"testing"

	"skerry.internal/proto/problem"
)

// answers calls a tool with JSON arguments. Its text, also that of an error, must have the parts.
func (s mcpSession) answers(name, arguments string, parts ...string) {
	s.t.Helper()
	var args map[string]any
	if err := json.Unmarshal([]byte(arguments), &args); err != nil {
		s.t.Fatal(err)
	}
	text, _, _ := s.tool(name, args)
	wantInOrder(s.t, name+" "+arguments, text, parts...)
}

func (s mcpSession) declared(name string) string {
	s.t.Helper()
	res, err := s.ListTools(s.t.Context(), nil)
	if err != nil {
		s.t.Fatal(err)
	}
	for _, tool := range res.Tools {
		if tool.Name == name {
			text, _ := json.Marshal(tool)
			return string(text)
		}
	}
	return ""
}

func TestMCPDefaultInstance(t *testing.T) {
	t.Parallel()
	u := newImageUser(t)
	id := u.shell(`id=$(skerry instance start --image busybox:1 --workdir /etc); skerry agent defaults --instance $id --memory 1G >/dev/null; echo $id`)
	var picture bytes.Buffer
	if err := png.Encode(&picture, image.NewGray(image.Rect(0, 0, 3, 2))); err != nil {
		t.Fatal(err)
	}
	for dir, s := range map[string]mcpSession{"/http": u.mcpHTTP(t, u.token), "/stdio": u.mcp(t, "SKERRY_ENDPOINT="+u.ready.Endpoint, "SKERRY_TOKEN="+u.token)} {
		text := s.InitializeResult().Instructions + s.declared("run_shell") + s.declared("read_file")
		for _, wrong := range []string{"pipefail", "wiped", "killed", "snapshot", "relative to the workspace"} {
			if strings.Contains(text, wrong) {
				t.Errorf("%q is in %s", wrong, text)
			}
		}
		for _, step := range [][]string{
			{"run_shell", `{"command":"mkdir -p DIR/.git; cd DIR; printf 'caf\\351\\r\\nold\\r\\n' > a.txt; echo old > .git/x; pwd"}`, "completed", "instance " + id, "\nDIR\n"},
			{"edit_file", `{"path":"DIR/a.txt","old_string":"é\nold","new_string":"é\nnew","encoding":"latin1"}`, "replaced 1 times"},
			{"edit_file", `{"path":"DIR/a.txt","old_string":"absent","new_string":"x"}`, "NOT_FOUND: old_string"},
			{"write_file", `{"path":"DIR/a.txt","content":"old\n","if_exists":"append","encoding":"latin1"}`, "wrote 5 bytes"},
			{"write_file", `{"path":"DIR/a.txt","content":"x"}`, "ALREADY_EXISTS"},
			{"write_file", `{"path":"DIR/sub/b.py","content":"old = 1\n"}`, "wrote 8 bytes"},
			{"read_file", `{"path":"DIR/a.txt","encoding":"latin1"}`, "16 bytes", "CRLF", "café\nnew\nold\n"},
			{"read_file", `{"path":"os-release"}`, "/etc/os-release", "ID=imagetest"},
			{"read_file", `{"path":"/bin/busybox"}`, "binary"},
			{"list_files", `{"path":"DIR","recursive":true,"limit":2}`, "DIR/.git\n", "DIR/a.txt\n", `cursor "2"`},
			{"list_files", `{"path":"DIR","recursive":true,"cursor":"2"}`, "2 entries", "DIR/sub\n", "DIR/sub/b.py\n"},
			{"glob_files", `{"pattern":"DIR/**/*.{py,txt}"}`, "2 files", "DIR/sub/b.py\n"},
			{"grep_files", `{"pattern":"OLD","path":"DIR","limit":1}`, "DIR/a.txt:3:old\n", `cursor "0:sub/b.py"`},
			{"grep_files", `{"pattern":"OLD","path":"DIR","cursor":"0:sub/b.py"}`, "1 lines", "DIR/sub/b.py:1:old = 1\n"},
			{"grep_files", `{"pattern":"x","path":"/"}`, "name a directory"},
			{"list_directory", `{"path":"DIR/sub"}`, `"name":"b.py"`},
			{"execute", `{"command":"echo ` + base64.StdEncoding.EncodeToString(picture.Bytes()) + ` | base64 -d > p.png","working_directory":"DIR"}`, "Exit code: 0"},
			{"read_media", `{"path":"DIR/p.png"}`, "image/png, 3x2"},
			{"read_media", `{"path":"DIR/a.txt"}`, "not a valid PNG"},
			{"delete_file", `{"path":"DIR/sub"}`, "INVALID_ARGUMENT", "recursive"},
			{"delete_file", `{"path":"DIR","recursive":true}`, "deleted"},
			{"list_files", `{"path":"DIR"}`, "NOT_FOUND"},
			{"run_shell", `{"command":"pwd","instance":"none"}`, "\n/workspace\n"},
		} {
			step = strings.Split(strings.ReplaceAll(strings.Join(step, "\x00"), "DIR", dir), "\x00")
			s.answers(step[0], step[1], step[2:]...)
		}
	}
	s := u.mcpHTTP(t, u.token)
	_, child := s.good("fork_agent", map[string]any{"name": "child" + u.suffix})
	u.mcpHTTP(t, child["secret"].(string)).answers("run_shell", `{"command":"pwd"}`, "\n/workspace\n")
	u.expect("skerry sh pwd; skerry instance stop "+id, "/workspace\n")
	s.answers("read_file", `{"path":"/etc/passwd"}`, "default instance "+id+" is stopped", "instance_change with operation resume", "agent_defaults")
	u.shell("skerry instance delete " + id)
	s.answers("run_shell", `{"command":"pwd"}`, "no longer exist", "instance_start", "unset")
	s.good("agent_defaults", map[string]any{"unset": []string{"instance"}})
	s.answers("run_shell", `{"command":"pwd"}`, "\n/workspace\n")
}

func TestMCPGrepInAnInstanceSkipsALargeFile(t *testing.T) {
	t.Parallel()
	m := sharedDev(t).machinesOf(t, "ann")
	x := m.start(nil)
	x.prints("mkdir /tmp/p; cd /tmp/p; truncate -s 500M a.bin; truncate -s 1T b.bin; echo needle >c.py", "") // no download of b.bin would end
	m.d.mcpAt(t, m.token, "?toolsets=instances").answers("grep_files", `{"instance":"`+x.id+`","path":"/tmp/p","pattern":"needle","glob":"*.py"}`, "/tmp/p/c.py:1:needle\n")
}

func TestMCPInstanceToolset(t *testing.T) {
	t.Parallel()
	u := newImageUser(t)
	plain, s := u.mcpHTTP(t, u.token), u.mcpAt(t, u.token, "?toolsets=instances")
	if text := plain.declared("instance_start") + plain.declared("run_shell") + plain.declared("agent_defaults"); strings.Contains(text, "instance") {
		t.Errorf("without the toolset: %s", text)
	}
	wantInOrder(t, "read_file", s.declared("read_file"), `"instance":`, `"user":`)
	s.answers("image_list", `{}`, "busybox:1")
	_, out := s.good("instance_start", map[string]any{"image": "busybox:1", "labels": map[string]string{"a": "b"}, "user": "app"})
	in := `{"instance":"` + out["instance"].(map[string]any)["id"].(string) + `",`
	s.answers("instance_list", `{"labels":{"a":"b"}}`, "1 instances", "user app")
	s.answers("instance_start", `{"image":"busybox:2"}`, "check the name with image_list, ask an admin to upload it")
	s.answers("run_shell", in+`"user":"app","command":"echo $HOME"}`, "user app", "\n/home/app\n")
	for _, step := range [][2]string{{"pause", "is paused"}, {"resume", "is running"}, {"renew", "expires"}, {"snapshot", "image sha256:"}, {"fork", "labels a=b"}, {"stop", "is stopped"}, {"stop", "will be deleted"}} {
		s.answers("instance_change", in+`"timeout_s":600,"operation":"`+step[0]+`"}`, step[1])
	}
	s.answers("read_file", in+`"path":"/etc/passwd"}`, problem.InstanceNotRunning, "is stopped")
	s.answers("instance_change", in+`"operation":"delete"}`, "deleted")
	s.answers("instance_list", `{"labels":["a=b"]}`, "1 instances")
}

func TestMCPPolicyHoldsInAnInstance(t *testing.T) {
	t.Parallel()
	u := newImageUser(t)
	id := u.shell(`id=$(skerry instance start --image busybox:1); skerry agent defaults --instance $id >/dev/null; echo $id`)
	admin := u
	admin.token = u.ready.Token
	with := func(flags string) mcpSession {
		return u.mcpAt(t, admin.shell("skerry token create --agent ann"+u.suffix+" "+flags), "?toolsets=instances")
	}
	for _, flags := range []string{"--deny-tool run_shell", "--require-approval run_shell", "--allow-command true", `--set-parameter write_file.path='"a"'`, "--deny-tool write_file"} {
		with(flags).wantReason(problem.PermissionDenied, "", "write_file", map[string]any{"instance": id, "path": "/bin/true", "content": "x", "if_exists": "overwrite"})
	}
	for _, flags := range []string{"--deny-tool run_shell", "--require-approval run_shell", "--allow-command true", "--deny-tool run_code"} {
		with(flags).wantReason(problem.PermissionDenied, "", "run_code", map[string]any{"instance": id, "code": "1"})
	}
	with("--deny-tool run_shell").answers("list_files", `{}`, "in the workspace")
	with("--deny-tool write_file").answers("read_file", `{"path":"/etc/os-release"}`, "ID=imagetest")
	with("--require-approval write_file").answers("write_file", `{"path":"/f","content":"x"}`, problem.ApprovalPending)
	admin.expect("skerry approval list --json", id)
}

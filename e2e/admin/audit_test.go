package admin

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

//skerry:test quick
func TestAudit(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	root := d.Ready.Token
	c, ann := d.Agent("ann")
	id := c.Sh(t, "echo unrecorded").Id
	d.Prints(ann, "", "sh", "true")
	d.MCPOverHTTP(t, ann).Good("write_file", map[string]any{"path": "a\x1b b.txt", "content": "unrecorded"})
	d.MCP(t, "SKERRY_TOKEN="+ann).Good("run_shell", map[string]any{"command": "true"})
	d.MCPOverHTTP(t, d.PolicyToken("", "--deny-tool=run_shell")).Shows("run_shell", `{"command":"id"}`, "^PERMISSION_DENIED")
	d.Prints(ann, "PERMISSION_DENIED", "audit")
	wrong := ann[:len(ann)-8] + "00000000"
	d.Prints(wrong, "UNAUTHENTICATED", "runner", "list")
	for _, line := range []string{
		`ann +127.0.0.1 +api +RunShell +ok +execution.id=` + id + ` execution.runner=\S+ execution.state=\w+ options.background=true`,
		`ann .* cli +RunShell +ok`, `ann .* mcp:run_shell +RunShell +ok`, `ann .* mcp:write_file +WriteFile +ok .*path="a\\x1b b.txt"`,
		`ann .* mcp:run_shell +CallTool +refused +\(the token's policy does not allow run_shell\)`, `ann .* cli +ListAuditRecords +refused`,
		`- +127.0.0.1 +cli +ListRunners +refused +claimedTokenId=tk_\w+ \(the token is unknown\)`, `CreateToken +ok +subject=ann token.id=tk_`,
	} {
		d.Prints(root, line, "audit", "--since", "1h")
	}
	d.Prints(root, `^TIME[^\n]*$`, "audit", "--until", "1h")
	d.Prints(root, `^TIME[^\n]*\n[^\n]*CallTool[^\n]*$`, "audit", "--agent", "ann", "--result", "refused", "--action", "calltool")
	d.Prints(root, "result: .* use ok", "audit", "--result", "bad")
	d.Prints(root, "action: .* is not an action", "audit", "--action", "delete")
	d.Prints(root, "workspace list --all", "workspace", "delete", "ann", "--dry-run")
	workspace := regexp.MustCompile(`ws_\w+`).FindString(d.Prints(ann, "ws_", "workspace", "list"))
	deletion := regexp.MustCompile(`del_\w+`).FindString(d.Prints(root, "del_", "agent", "purge", "ann", "--yes"))
	d.Prints(ann, "ask an admin to run: skerry deletion undo "+deletion, "sh", "true")
	d.Prints(root, "", "deletion", "undo", deletion)
	d.Prints(root, "deletion.agents=ann .*deletion.workspaces="+workspace, "audit", "--action", "PurgeAgent")
	d.Prints(root, "", "daemon", "reload", "local")
	d.Prints(root, `ReloadDaemons +ok +names=local`, "audit")
	anchor := regexp.MustCompile(`\S+/calls:\S+`).FindString(d.Prints(root, `calls +\d+ +intact`, "audit", "verify"))

	d.Kill()
	d.Extra = []string{"SKERRY_COORDINATOR_AUDIT_COMMANDS=true"}
	d.Start()
	d.Client(ann).Sh(t, "echo recorded --password hunter2")
	d.Prints(root, `"intact":true`, "audit", "verify", "--json", "--anchor", anchor)
	export := d.Prints(root, `"command":"echo recorded --password \[redacted\]"`, "audit", "export")
	for line := range strings.Lines(export) {
		if !json.Valid([]byte(line)) || regexp.MustCompile("hunter2|unrecorded|"+ann[len(ann)-40:len(ann)-8]).MatchString(line) {
			t.Error(line)
		}
	}

	file := filepath.Join(d.Dir, "data/coordinator/audit/calls/00000000000000000001.jsonl")
	text, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, []byte(strings.Replace(string(text), `"ann"`, `"bob"`, 1)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	d.Prints(root, `(?s)damaged.*line 1: the record does not match its hash`, "audit", "verify")
}

package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// prints runs skerry with a token, and requires a pattern in its output.
func (d *dev) prints(token, pattern string, args ...string) string {
	d.t.Helper()
	out := d.command([]string{"SKERRY_TOKEN=" + token}, args...)
	if !regexp.MustCompile(pattern).MatchString(out) {
		d.t.Errorf("skerry %s: no %s in:\n%s", strings.Join(args, " "), pattern, out)
	}
	return out
}

func TestAudit(t *testing.T) {
	t.Parallel()
	d := newDev(t)
	root := d.ready.Token
	c, ann := d.agent("ann")
	id := c.sh(t, "echo unrecorded").Id
	d.prints(ann, "", "sh", "true")
	d.mcpHTTP(t, ann).good("write_file", map[string]any{"path": "a\x1b b.txt", "content": "unrecorded"})
	d.mcp(t, "SKERRY_TOKEN="+ann).good("run_shell", map[string]any{"command": "true"})
	d.mcpHTTP(t, d.policyToken("", "--deny-tool=run_shell")).shows("run_shell", `{"command":"id"}`, "^PERMISSION_DENIED")
	d.prints(ann, "PERMISSION_DENIED", "audit")
	wrong := ann[:len(ann)-8] + "00000000"
	d.prints(wrong, "UNAUTHENTICATED", "runner", "list")
	for _, line := range []string{
		`ann +127.0.0.1 +api +RunShell +ok +execution.id=` + id + ` execution.runner=\S+ execution.state=\w+ options.background=true`,
		`ann .* cli +RunShell +ok`, `ann .* mcp:run_shell +RunShell +ok`, `ann .* mcp:write_file +WriteFile +ok .*path="a\\x1b b.txt"`,
		`ann .* mcp:run_shell +CallTool +refused +\(the token's policy does not allow run_shell\)`, `ann .* cli +ListAuditRecords +refused`,
		`- +127.0.0.1 +cli +ListRunners +refused +claimedTokenId=tk_\w+ \(the token is unknown\)`, `CreateToken +ok +subject=ann token.id=tk_`,
	} {
		d.prints(root, line, "audit", "--since", "1h")
	}
	d.prints(root, `^TIME[^\n]*$`, "audit", "--until", "1h")
	d.prints(root, `^TIME[^\n]*\n[^\n]*CallTool[^\n]*$`, "audit", "--agent", "ann", "--result", "refused", "--action", "calltool")
	d.prints(root, "result: .* use ok", "audit", "--result", "bad")
	d.prints(root, "action: .* is not an action", "audit", "--action", "delete")
	d.prints(root, "workspace list --all", "workspace", "delete", "ann", "--dry-run")
	workspace := regexp.MustCompile(`ws_\w+`).FindString(d.prints(ann, "ws_", "workspace", "list"))
	deletion := regexp.MustCompile(`del_\w+`).FindString(d.prints(root, "del_", "agent", "purge", "ann", "--yes"))
	d.prints(ann, "ask an admin to run: skerry deletion undo "+deletion, "sh", "true")
	d.prints(root, "", "deletion", "undo", deletion)
	d.prints(root, "deletion.agents=ann .*deletion.workspaces="+workspace, "audit", "--action", "PurgeAgent")
	d.prints(root, "", "daemon", "reload", "local")
	d.prints(root, `ReloadDaemons +ok +names=local`, "audit")
	anchor := regexp.MustCompile(`\S+/calls:\S+`).FindString(d.prints(root, `calls +\d+ +intact`, "audit", "verify"))

	d.kill()
	d.extra = []string{"SKERRY_COORDINATOR_AUDIT_COMMANDS=true"}
	d.start()
	d.client(ann).sh(t, "echo recorded --password hunter2")
	d.prints(root, `"intact":true`, "audit", "verify", "--json", "--anchor", anchor)
	export := d.prints(root, `"command":"echo recorded --password \[redacted\]"`, "audit", "export")
	for line := range strings.Lines(export) {
		if !json.Valid([]byte(line)) || regexp.MustCompile("hunter2|unrecorded|"+ann[len(ann)-40:len(ann)-8]).MatchString(line) {
			t.Error(line)
		}
	}

	file := filepath.Join(d.dir, "data/coordinator/audit/calls/00000000000000000001.jsonl")
	text, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, []byte(strings.Replace(string(text), `"ann"`, `"bob"`, 1)), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	d.prints(root, `(?s)damaged.*line 1: the record does not match its hash`, "audit", "verify")
}

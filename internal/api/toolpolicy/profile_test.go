package toolpolicy

import (
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestProfileKeepsWhatWasSet(t *testing.T) {
	given := &skerryv1.ToolPolicy{AllowedCommands: []*skerryv1.AllowedCommand{{Argv: []string{"make"}}}, AllowedDomains: []string{"example.org"},
		Parameters: map[string]string{"run_command.timeoutMs": "1500"}}
	p, err := WithProfile(Relavium, given, nil)
	if c := (Chain{p}); err != nil || !c.Allows("http_request", "") || c.Allows("web_fetch", "") || string(c.Parameters("run_command")["timeout_s"]) != "2" {
		t.Fatal(p, err)
	}
	child, err := WithProfile(Relavium, &skerryv1.ToolPolicy{AllowedCommands: given.AllowedCommands}, Chain{p})
	if got := (Chain{p, child}).Parameters("run_command"); err != nil || string(got["timeoutMs"]) != "1500" {
		t.Errorf("the child has %s, %v", got, err)
	}
}

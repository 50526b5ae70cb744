package runnerd

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestVolumesAreChecked(t *testing.T) {
	dir, all := t.TempDir(), []string{"*"}
	link := filepath.Join(t.TempDir(), "link")
	if err := errors.Join(os.Mkdir(dir+"/sub", 0o755), os.Symlink(dir+"/sub", link)); err != nil {
		t.Fatal(err)
	}
	for want, volumes := range map[string]map[string]Volume{
		"":                         {"a": {Path: dir + "/", Projects: all, Writable: true}, "b": {Path: dir, Projects: all}},
		"is not a volume name":     {"../a": {Path: dir, Projects: all}},
		"is not an absolute path":  {"a": {Path: "here", Projects: all}},
		"volumes.a.projects":       {"a": {Path: dir}},
		"is not a project name":    {"a": {Path: dir, Projects: []string{"a, b"}}},
		"overlaps data_dir":        {"a": {Path: "/var/lib", Projects: all}},
		"in sandbox.read_only":     {"shown": {Path: dir, Projects: all}},
		"is writable and contains": {"a": {Path: dir, Projects: all, Writable: true}, "b": {Path: link, Projects: all}},
	} {
		c := DefaultConfig()
		c.Name, c.Volumes, c.Sandbox.ReadOnly = "one", volumes, []string{"/data/shown"}
		if err := c.Validate(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestProjectAccounts(t *testing.T) {
	reserved := DefaultConfig().AgentUIDs
	if a, err := (Project{User: "nobody", Groups: []string{"77"}}).resolve(t.Context(), "p", reserved); err != nil || a.UID != 65534 || a.GID != 65534 || a.Groups[0] != 77 {
		t.Errorf("%+v, %v", a, err)
	}
	for want, p := range map[string]Project{
		"is root": {User: "root"}, "p.groups": {Groups: []string{"0"}}, "out of range": {Group: "-1"},
		"has no": {User: "no-such-user"}, "set the primary group": {User: "54399"}, "agent_uids": {User: "2000000001", Group: "77"},
	} {
		if _, err := p.resolve(t.Context(), "p", reserved); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", p, err, want)
		}
	}
}

package runnerd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAppArmorProfileHasTheInstalledPaths(t *testing.T) {
	dir, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(dir+"/my [apps]", 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("my [apps]", dir+"/current"); err != nil {
		t.Fatal(err)
	}
	programs := []string{"bwrap", "runnerd", "runnerd-shim"}
	for _, name := range programs {
		if err := os.WriteFile(dir+"/current/"+name, nil, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	profile, err := AppArmorProfile(Config{Sandbox: Sandbox{Bwrap: dir + "/current/bwrap", Shim: dir + "/current/runnerd-shim"}}, dir+"/current/runnerd")
	if err != nil || strings.Count(profile, "userns,") != len(programs) {
		t.Fatalf("%v\n%s", err, profile)
	}
	for _, name := range programs {
		if want := `"` + dir + `/my \133apps\135/` + name + `"`; !strings.Contains(profile, want) {
			t.Errorf("no %s in:\n%s", want, profile)
		}
	}
}

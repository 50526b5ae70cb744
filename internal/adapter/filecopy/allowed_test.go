package filecopy

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/internal/linux/hostbind"
	"skerry.internal/proto/problem"
)

// allowBesideVictim allows top/a through the symlink top/given, and top/.config.
func allowBesideVictim(t *testing.T) (top string, _ *Allowed) {
	top, _ = filepath.EvalSymlinks(t.TempDir())
	writeFiles(t, top, "mine", "a/d/f", "a/.env", "a/own/token", "ab/f", ".config/f")
	for link, target := range map[string]string{"given": "a", "a/in": "d", "a/out": "../ab", "a/absolute": top + "/ab/f", "a/notes": ".env", "a/dangling": ".git", "a/loop": "loop"} {
		if err := os.Symlink(target, filepath.Join(top, link)); err != nil {
			t.Fatal(err)
		}
	}
	a, err := Allow([]string{top + "/given", top + "/.config"}, func() (hostbind.Private, error) { return hostbind.Private{top + "/a/own"}, nil })
	if err != nil {
		t.Fatal(err)
	}
	return top, a
}

func TestAllowedPaths(t *testing.T) {
	top, a := allowBesideVictim(t)
	t.Setenv("HOME", top)
	for name, want := range map[string]string{
		"": "/a", "d/f": "/a/d/f", "in/new/f": "/a/d/new/f", "d/../x": "/a/x", "~/a/d": "/a/d", top + "/given/d": "/a/d", top + "/.config/f": "/.config/f", ".env.example": "/a/.env.example",
		"..": problem.PermissionDenied, "../ab/f": problem.PermissionDenied, "~/ab/missing": problem.PermissionDenied, "out/new": problem.PermissionDenied, "absolute": problem.PermissionDenied,
		".env": problem.PathSensitive, "notes": problem.PathSensitive, "d/.GIT/hooks/x": problem.PathSensitive, ".bashrc": problem.PathSensitive, "own/new": problem.PathSensitive,
		".ßh/id": problem.PathSensitive, ".baſhrc": problem.PathSensitive, ".proﬁle": problem.PathSensitive, ".g\u200cit/hooks/x": problem.PathSensitive,
		".git. /hooks/x": problem.PathSensitive, ".bashrc::$DATA": problem.PathSensitive, ".mcp.json": problem.PathSensitive, "d/.claude/settings.json": problem.PathSensitive,
		"~/.config/git/credentials": problem.PathSensitive, "dangling/config": problem.NotFound, "loop": problem.InvalidArgument, "d/f/x": problem.InvalidArgument, "a\x00": problem.InvalidArgument,
	} {
		l, err := a.Open(name)
		got := problem.Of(err).GetReason()
		if err == nil {
			got = strings.TrimPrefix(l.Path, top)
			l.Close()
		}
		if got != want {
			t.Errorf("%q: got %q (%v), want %s", name, got, err, want)
		}
	}
}

func TestSymlinkMadeAfterTheCheckLeadsNowhere(t *testing.T) {
	top, a := allowBesideVictim(t)
	l, err := a.Open("late/f")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if err := os.Symlink("../ab", top+"/a/late"); err != nil {
		t.Fatal(err)
	}
	if _, _, err := l.Open(); err == nil {
		t.Error("read outside")
	}
	if err := l.Save(t.Context(), 0o644, true, &Backups{Dir: t.TempDir()}, func(io.Writer) error { return nil }); err == nil {
		t.Error("wrote outside")
	}
}

func TestDirectoryDownloadWritesNoSettings(t *testing.T) {
	_, a := allowBesideVictim(t)
	l, err := a.Open("new")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	s := Sync{API: serve(t, runner{only: []string{".mcp.json", ".zſhrc", "a"}, archive: archiveOf("new", "a")})}
	if report, err := s.Pull(t.Context(), "", l); err != nil || len(report.Sensitive) != 2 || len(report.Changes) != 1 {
		t.Errorf("report %+v, error %v", report, err)
	}
}

func TestFailedSaveLeavesNoDirectories(t *testing.T) {
	top, a := allowBesideVictim(t)
	if err := os.Mkdir(top+"/a/empty", 0o755); err != nil {
		t.Fatal(err)
	}
	l, err := a.Open("empty/x/y/f")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if err := l.Save(t.Context(), 0o644, false, &Backups{Dir: t.TempDir()}, func(io.Writer) error { return io.ErrUnexpectedEOF }); err == nil {
		t.Error("saved")
	}
	if entries, err := os.ReadDir(top + "/a/empty"); err != nil || len(entries) > 0 {
		t.Error(entries, err)
	}
}

func FuzzAllowed(f *testing.F) {
	f.Add("out/../../ab/f")
	f.Add("in/../notes")
	f.Fuzz(func(t *testing.T, name string) {
		top, a := allowBesideVictim(t)
		if l, err := a.Open(name); err == nil {
			l.Save(t.Context(), 0o644, true, &Backups{Dir: t.TempDir()}, func(io.Writer) error { return nil })
			l.Close()
		}
		for _, victim := range []string{"/ab/f", "/a/.env", "/a/own/token"} {
			if content, _ := os.ReadFile(top + victim); string(content) != "mine" {
				t.Errorf("%s was replaced", victim)
			}
		}
	})
}

package filecopy

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestMain hides the machine's Git configuration.
func TestMain(m *testing.M) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "GIT_") {
			os.Unsetenv(name)
		}
	}
	os.Setenv("GIT_CONFIG_NOSYSTEM", "1")
	os.Setenv("HOME", "/nonexistent")
	os.Unsetenv("XDG_CONFIG_HOME")
	os.Exit(m.Run())
}

// newHome runs a script in a new home directory. Its function repo makes a repository with a commit.
func newHome(t *testing.T, script string) string {
	t.Helper()
	home := t.TempDir()
	t.Setenv("HOME", home)
	sh := exec.Command("sh", "-ec", `repo() { git init -q $1; git -C $1 -c user.name=a -c user.email=a@example.org commit -q --allow-empty -m a; }; `+script)
	sh.Dir = home
	if out, err := sh.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return home
}

func openDir(t *testing.T, dir string) *Local {
	t.Helper()
	local, err := OpenLocal(dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(local.Close)
	return local
}

func TestSyncIgnoresWhatGitIgnores(t *testing.T) {
	const global = "mkdir -p .config/git; echo '*.x' >.config/git/ignore; "
	const submodule = "repo r; repo s; git -C r -c protocol.file.allow=always submodule -q add ../s p/sub; "
	for name, tt := range map[string]struct{ script, xdg string }{
		"default global file":     {script: global + "repo r"},
		"XDG_CONFIG_HOME":         {script: global + "repo r; mkdir -p x/git; echo '*.y' >x/git/ignore", xdg: "x"},
		"core.excludesFile":       {script: global + "repo r; echo '*.y' >'my rules'; git config --global core.excludesFile '~/my rules'"},
		"included setting":        {script: "repo r; echo '*.y' >rules; git config -f more core.excludesFile '~/rules'; git config --global includeIf.gitdir:r/.path more"},
		"relative setting":        {script: global + "repo r; echo /p/f.y >r/rules; git -C r config core.excludesFile rules"},
		"empty setting":           {script: global + "repo r; git -C r config core.excludesFile ''; echo '*.y' >r/.gitignore"},
		"linked global file":      {script: "repo r; mkdir -p .config/git; echo sub/ >rules; ln -s ~/rules .config/git/ignore"},
		"precedence":              {script: global + `repo r; printf '!f.x\n*.y\n' >r/.git/info/exclude; echo '!/p/f.y' >r/.gitignore`},
		"parent directory":        {script: "echo '*.y' >.gitignore; repo r; echo p/sub/f.x >r/.gitignore"},
		"worktree":                {script: "repo m; echo '*.x' >m/.git/info/exclude; git -C m worktree add -q ../r"},
		"separate git directory":  {script: "git init -q --separate-git-dir g r; echo '*.x' >g/info/exclude"},
		"submodule":               {script: submodule + "echo '*.y' >r/.gitignore; echo /f.x >r/.git/modules/p/sub/info/exclude"},
		"nested repository":       {script: "repo r; repo r/p/sub; echo '*.y' >r/.git/info/exclude; echo '*.x' >rules; git -C r/p/sub config core.excludesFile ~/rules"},
		"nested in no repository": {script: "repo r/p/sub; echo '*.x' >r/p/sub/.git/info/exclude"},
		"empty .git":              {script: "repo r; mkdir -p r/p/.git r/p/sub/.git; echo '*.x' >r/.git/info/exclude"},
		"core.ignoreCase":         {script: "repo r; git -C r config core.ignoreCase yes; printf 'P/SUB/*.Y\nupper\n' >r/.gitignore"},
	} {
		t.Run(name, func(t *testing.T) {
			home := newHome(t, tt.script)
			if tt.xdg != "" {
				t.Setenv("XDG_CONFIG_HOME", filepath.Join(home, tt.xdg))
			}
			dir, names := home+"/r/p", []string{"UPPER", "f.x", "f.y", "sub/f.x", "sub/f.y"}
			writeFiles(t, dir, "mine", names...)
			want := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
				return exec.Command("git", "-C", filepath.Dir(dir+"/"+name), "check-ignore", "-q", filepath.Base(name)).Run() != nil
			})
			if len(want) == 0 || len(want) == len(names) {
				t.Fatalf("git ignores %v", want)
			}
			s := Sync{Backups: &Backups{Dir: t.TempDir()}, Options: Options{Overwrite: true, Delete: true, DryRun: true}, API: serve(t, runner{archive: archiveOf("new", "a", "b")})}
			report, err := s.Push(t.Context(), openDir(t, dir), "p")
			if err != nil {
				t.Fatal(err)
			}
			unsent := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(report.Changes, Change{"create", "file", name}) })
			s.DryRun = false
			if _, err := s.Pull(t.Context(), "p", openDir(t, dir)); err != nil {
				t.Fatal(err)
			}
			kept := slices.DeleteFunc(names, func(name string) bool { _, err := os.Stat(dir + "/" + name); return err != nil })
			if !slices.Equal(unsent, want) || !slices.Equal(kept, want) {
				t.Errorf("git ignores %v; an upload skipped %v, and a download kept %v", want, unsent, kept)
			}
		})
	}
}

func TestGlobalRulesApplyWithoutARepository(t *testing.T) {
	home := newHome(t, "echo '*.x' >rules; git config --global core.excludesFile '~/rules'; mkdir p; touch p/f.x")
	report, err := Sync{Options: Options{DryRun: true}, API: serve(t, runner{})}.Push(t.Context(), openDir(t, home+"/p"), "p")
	if err != nil || !slices.Equal(report.Ignored, []string{"f.x"}) {
		t.Errorf("report %+v, error %v", report, err)
	}
}

func TestNestedRepositoryTracksItsOwnFiles(t *testing.T) {
	home := newHome(t, "repo r; repo r/sub; cd r/sub; echo '*.x' >.git/info/exclude; touch f.x g.x; git add -f f.x")
	t.Setenv("GIT_DIR", home+"/r/.git") // as in a hook
	report, err := Sync{Options: Options{DryRun: true}, API: serve(t, runner{})}.Push(t.Context(), openDir(t, home+"/r"), "p")
	if err != nil || !slices.Equal(report.Ignored, []string{"sub/g.x"}) {
		t.Errorf("report %+v, error %v", report, err)
	}
}

func TestUnknownRulesDeleteNothing(t *testing.T) {
	for name, script := range map[string]string{"no git": "", "broken settings": "echo [ >.gitconfig", "broken nested settings": "repo r/sub; echo [ >r/sub/.git/config"} {
		t.Run(name, func(t *testing.T) {
			home := newHome(t, "repo r; touch r/mine r/f.x; echo '*.x' >r/.git/info/exclude; "+script)
			if name == "no git" {
				t.Setenv("PATH", home)
			}
			s := Sync{Backups: &Backups{Dir: t.TempDir()}, Options: Options{Overwrite: true, Delete: true}, API: serve(t, runner{archive: archiveOf("new", "a", "b")})}
			_, err := s.Pull(t.Context(), "p", openDir(t, home+"/r"))
			if _, lost := os.Stat(home + "/r/mine"); lost != nil || err == nil || !strings.Contains(err.Error(), "git") {
				t.Errorf("error %v, file %v", err, lost)
			}
			s.Options = Options{DryRun: true}
			report, err := s.Push(t.Context(), openDir(t, home+"/r"), "p")
			if err != nil || len(report.Warnings) != 1 || !slices.Equal(report.Ignored, []string{"f.x"}) {
				t.Errorf("report %+v, error %v", report, err)
			}
		})
	}
}

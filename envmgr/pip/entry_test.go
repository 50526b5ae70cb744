package pip

import (
	"errors"
	"strings"
	"testing"

	"skerry.internal/envmgr"
)

var withGit = Config{GitHosts: []string{"Git.example", "http://plain.example:8080"}}

func TestEntries(t *testing.T) {
	a, b := hashOption+strings.Repeat("a", 64), hashOption+strings.Repeat("b", 64)
	for text, want := range map[string]string{
		"x == 1;os_name=='posix'  " + b + a + b:                   "x==1 ; os_name=='posix'" + a + b,
		"git+https://git.example/a/b.git@v1.0":                    "git+https://git.example/a/b.git@v1.0",
		"x[y, z]@git+https://git.example:443/a ; os_name=='nt'":   "x[y,z] @ git+https://git.example:443/a ; os_name=='nt'",
		"git+http://plain.example:8080/a#egg=x&subdirectory=py/x": "x @ git+http://plain.example:8080/a#subdirectory=py/x",
	} {
		if got, err := New(withGit).checkEntry("f", text); err != nil || got != want {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
	for reason, texts := range map[envmgr.Reason][]string{
		envmgr.NotAllowed: {"git+https://other.example/a", "git+http://git.example/a", "git+https://git.example:8443/a", "git+https://git.example.org/a"},
		envmgr.Invalid: {"x" + a, "x==1.*" + a, "x; os_name=='nt'" + a, "x==1 --hash=md5:00", "x==1" + a + " --pre", "git+ssh://git.example/a", "git+file:///a",
			"git+https://u:secret@git.example/a", "x @ git+https://u:secret@git.example/a b", "git+https://git.example/a@--upload-pack", "git+https://git.example/a#subdirectory=a/../..",
			"git+https://git.example/a#x=y", "git+https://git.example/a" + a, "git+https://git.example/${HOME}", "x; os_name == 'a --pre '"},
	} {
		for _, text := range texts {
			var refused *envmgr.Error
			if _, err := New(withGit).checkEntry("f", text); !errors.As(err, &refused) || refused.Reason != reason || strings.Contains(err.Error(), "secret") {
				t.Errorf("%q: %v, want %s", text, err, reason)
			}
		}
	}
}

func TestLockedGitPackages(t *testing.T) {
	commit := strings.Repeat("c", 40)
	for url, valid := range map[string]bool{"git+https://git.example/a@" + commit: true, "git+https://git.example/a@main": false,
		"git+https://other.example/a@" + commit: false, "git+https://git.example/a@" + commit + "\n--pre": false, "": false} {
		if err := New(withGit).CheckLocked("lock", []envmgr.Package{{Name: "x", Version: "1", Source: gitSource, URL: url}}); (err == nil) != valid {
			t.Errorf("%q: %v", url, err)
		}
	}
}

func TestSiteHostsAreTheOperators(t *testing.T) {
	m := New(Config{Interpreter: python(t, `{"index":"https://pypi.example/simple","files":["files.example:443"]}`),
		AllowIndexes: []string{"*", "https://listed.example/simple"}, GitHosts: []string{"git.example"}})
	for index, want := range map[string]string{
		"":                               "files.example:443 git.example:443 pypi.example:443",
		"https://listed.example/simple/": "git.example:443 listed.example:443",
		"https://any.example/simple":     "git.example:443",
	} {
		if s, err := m.Sources(t.Context(), envmgr.Change{IndexURL: index}); err != nil || strings.Join(s.SiteHosts, " ") != want {
			t.Errorf("%q: %q, %v", index, s.SiteHosts, err)
		}
	}
}

func FuzzEntry(f *testing.F) {
	f.Add("x[y] @ git+https://git.example/a@b#egg=x&subdirectory=c ; os_name == 'posix'")
	f.Add("x==1" + hashOption + strings.Repeat("a", 64))
	m := New(withGit)
	f.Fuzz(func(t *testing.T, text string) {
		got, err := m.checkEntry("f", text)
		if err != nil || envmgr.CheckText("f", text, envmgr.MaxSpec) != nil {
			return
		}
		if again, err := m.checkEntry("f", got); err != nil || again != got || strings.Contains(" "+strings.ReplaceAll(got, hashOption, ""), " -") {
			t.Errorf("%q became %q, then %q, %v", text, got, again, err)
		}
	})
}

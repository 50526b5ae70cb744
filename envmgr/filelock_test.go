package envmgr

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"testing"

	"skerry.internal/internal/format/depfile"
)

// indexManager allows all indexes but one. The operator chose site.example.
type indexManager struct{ layerManager }

func (indexManager) Sources(_ context.Context, c Change) (Sources, error) {
	if c.IndexURL == "" {
		return Sources{Index: "https://default.example"}, nil
	}
	u, err := url.Parse(c.IndexURL)
	if err != nil || u.Host == "forbidden.example" {
		return Sources{}, Refuse(NotAllowed, "source", "", "is not allowed")
	}
	return Sources{Index: c.IndexURL, Hosts: []string{u.Host + ":443"}, SiteHosts: []string{"site.example:443"}}, nil
}

func TestIndexesOfALockAreUsedOnlyIfAllowedAndUseful(t *testing.T) {
	text := "lock-version = '1.0'\n"
	for i, c := range [][2]string{{"default", "1"}, {"forbidden", "1+cpu"}, {"mirror", "1"}, {"site", "1"}, {"builds", "1+cpu"}} {
		text += fmt.Sprintf("[[packages]]\nname = 'p%d'\nversion = '%s'\nindex = 'https://%s.example'\nsdist = {hashes = {sha256 = 'aa'}}\n", i, c[1], c[0])
	}
	f, err := depfile.Parse("f", func(string) ([]byte, error) { return []byte(text), nil })
	if err != nil {
		t.Fatal(err)
	}
	s := &Service{cfg: Config{Managers: []Manager{indexManager{layerManager{name: "pip"}}}}}
	_, rev, err := s.newEnvironment(t.Context(), owner, CreateRequest{Name: "e", File: f})
	const want = "[https://site.example https://builds.example] [builds.example:443 site.example:443]"
	if got := fmt.Sprint(rev.Change.Sources.ExtraIndexes, rev.Change.Sources.Hosts); err != nil || got != want {
		t.Error(got, err)
	}
}

func TestCondaLockIsNotSolvedBelowItsPipPackages(t *testing.T) {
	rev, err := fromText(t, "@EXPLICIT\nhttps://c.example/c/noarch/python-3-0.conda\n# pip six==1 --hash=sha256:aa\n")
	if c := rev.Change; err != nil || rev.Operation != OpRebuild || len(c.Packages) > 0 || c.Pip == nil || fmt.Sprint(c.Pip.Packages) != "[six==1 --no-deps --hash=sha256:aa]" {
		t.Errorf("%+v %v", rev, err)
	}
}

func TestCondaLockWithoutAnInterpreterIsSolved(t *testing.T) {
	rev, err := fromText(t, "@EXPLICIT\nhttps://c.example/c/noarch/tool-3-0.conda\n")
	if err != nil || rev.Operation != OpCreate || rev.Manager != "conda" || fmt.Sprint(rev.Change.Packages) != "[c::tool==3[build=0]]" {
		t.Errorf("%+v %v", rev, err)
	}
}

func TestPylockExportIsReadBack(t *testing.T) {
	rev := Revision{State: Ready, Platform: Platform{Version: "3.11.2"}, Packages: []Package{
		{Name: "a", Version: "1", URL: "https://f.example/a-1-py3-none-any.whl", SHA256: "aa"},
		{Name: "b", Version: "2", URL: "https://f.example/b-2.tar.gz", SHA256: "bb", Options: "--no-deps"},
		{Name: "c", Version: "3", Source: "git", URL: "git+https://g.example/c@abc#subdirectory=py"},
		{Name: "d", Version: "4", Source: "url", URL: "https://f.example/main.zip", SHA256: "dd"},
		{Name: "e", Version: "5", Source: "workspace", Project: "-e ./e"},
	}}
	for i := range rev.Packages {
		rev.Packages[i].Manager = "pip"
	}
	env := Environment{Language: Python, Manager: "uv"}
	text, name, err := Export(env, rev, "pylock")
	if err != nil {
		t.Fatal(err)
	}
	f, err := depfile.Parse(name, func(string) ([]byte, error) { return text, nil })
	if err != nil {
		t.Fatal(err)
	}
	got := []string{f.RequiresPython.Text}
	for _, e := range append(f.Pip, f.Local...) {
		got = append(got, e.Text)
	}
	const want = "==3.11.*|a==1 --hash=sha256:aa|b==2 --no-deps --hash=sha256:bb|c @ git+https://g.example/c@abc#subdirectory=py|d @ https://f.example/main.zip --hash=sha256:dd|-e ./e"
	if strings.Join(got, "|") != want {
		t.Errorf("read %q from:\n%s", got, text)
	}
	rev.Packages[0].URL = ""
	if _, _, err := Export(env, rev, "pylock"); reason(err) != Invalid {
		t.Errorf("a package without a URL: %v", err)
	}
}

package rlang

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"skerry.internal/envmgr"
	"skerry.internal/internal/testkit/rtest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/tooltest"
)

const renvLibrary = "/opt/skerry-tools/renv/lib/R/library"

// install runs the making step of a new environment without a sandbox. It returns the
// result and the installed versions.
func install(t *testing.T, cfg Config, c envmgr.Change) (result envmgr.StepResult, versions string) {
	t.Helper()
	cfg.Interpreter = rtest.Program
	m, prefix, scratch := New(cfg), t.TempDir(), t.TempDir()
	var err error
	if c.Sources, err = m.Sources(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	steps, err := m.Plan(t.Context(), envmgr.Environment{Manager: "cran"}, envmgr.Revision{Operation: envmgr.OpCreate, Change: c}, nil)
	if err != nil {
		t.Fatal(err)
	}
	here := strings.NewReplacer(envmgr.PrefixDir, prefix, envmgr.ScratchDir, scratch).Replace
	for name, content := range steps[0].Files {
		if err := os.WriteFile(filepath.Join(scratch, name), []byte(here(string(content))), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), steps[0].Argv[0])
	for _, arg := range steps[0].Argv[1:] {
		cmd.Args = append(cmd.Args, here(arg))
	}
	cmd.Env = []string{"PATH=/usr/bin:/bin"}
	for name, value := range steps[0].Env {
		cmd.Env = append(cmd.Env, name+"="+here(value))
	}
	out, err := cmd.CombinedOutput()
	text, _ := os.ReadFile(filepath.Join(scratch, envmgr.ResultFile))
	if err != nil || json.Unmarshal(text, &result) != nil {
		t.Fatalf("%v: %s\n%s", err, out, text)
	}
	return result, installed(t, prefix+"/lib/R/library")
}

func installed(t *testing.T, library string) string {
	t.Helper()
	files, _ := filepath.Glob(library + "/*/DESCRIPTION")
	var all []string
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, filepath.Base(filepath.Dir(file))+"=="+strings.Fields(string(text))[3])
	}
	return strings.Join(all, " ")
}

// reference installs names with install.packages, and NAME==VERSION with renv::restore.
func reference(t *testing.T, url string, packages []string) string {
	t.Helper()
	dir, library, records := t.TempDir(), t.TempDir(), map[string]any{}
	code := fmt.Sprintf(`install.packages(c("%s"), %q, repos = %q)`, strings.Join(packages, `", "`), library, url)
	for _, text := range packages {
		if p, ok := parsePin(text); ok {
			records[p.Name] = map[string]string{"Package": p.Name, "Version": p.Version, "Source": "Repository", "Repository": "CRAN"}
		}
	}
	if len(records) > 0 {
		tooltest.Require(t, "renv")
		lock, _ := json.Marshal(map[string]any{"R": map[string]any{"Repositories": []any{map[string]string{"Name": "CRAN", "URL": url}}}, "Packages": records})
		if err := os.WriteFile(dir+"/renv.lock", lock, 0o600); err != nil {
			t.Fatal(err)
		}
		code = fmt.Sprintf(`options(repos = c(CRAN = %q)); renv::restore(%q, library = %q, prompt = FALSE)`, url, dir, library)
	}
	cmd := exec.CommandContext(t.Context(), rtest.Program, "--vanilla", "-s", "-e", code)
	cmd.Dir, cmd.Env = dir, []string{"PATH=/usr/bin:/bin", "HOME=" + dir, "R_LIBS=" + renvLibrary, "RENV_CONFIG_CACHE_ENABLED=FALSE", "RENV_CONFIG_PPM_ENABLED=FALSE"}
	out, err := cmd.CombinedOutput()
	t.Logf("%v: %s", err, out) // a refusal shows as an empty library
	return installed(t, library)
}

// entry is a package in a repository. index has the fields that only the index has.
type entry struct {
	name, version, fields, path, index string
	unlisted                           bool
}

func repository(t *testing.T, r *rtest.Repository, entries []entry) {
	t.Helper()
	var index bytes.Buffer
	for _, e := range entries {
		if e.path == "" || strings.HasSuffix(e.path, "/") {
			e.path += e.name + "_" + e.version + ".tar.gz"
		}
		r.Write(e.path, rtest.Archive(t, e.name, e.version, e.fields, nil))
		if !e.unlisted {
			fmt.Fprintf(&index, "Package: %s\nVersion: %s\n%s%s\n", e.name, e.version, e.fields, e.index)
		}
	}
	r.Write("PACKAGES", index.Bytes())
}

var (
	plain    = []entry{{name: "aa", version: "1.0"}}
	archived = []entry{{name: "aa", version: "2.0"}, {name: "aa", version: "1.0", path: "Archive/aa/", unlisted: true}}
	moved    = []entry{{name: "aa", version: "1.0", path: "4.0/Other/", index: "Path: 4.0/Other\n"}, {name: "bb", version: "1.0", path: "other.tar.gz", index: "File: other.tar.gz\n"}}
	several  = []entry{{name: "aa", version: "1.9", path: "old/", index: "Path: old\n"}, {name: "aa", version: "1.10"}, {name: "aa", version: "2.0", fields: "Depends: R (>= 99.0)\n"}}
	linking  = []entry{{name: "aa", version: "1.0", fields: "LinkingTo: bb (>= 1.0)\nSuggests: cc\n"}, {name: "bb", version: "1.0"}, {name: "cc", version: "1.0"}}
)

const (
	onlyGzip = `writeLines(readLines("PACKAGES"), f <- gzfile("PACKAGES.gz", "w")); close(f); unlink("PACKAGES")`
	onlyRDS  = `saveRDS(read.dcf("PACKAGES"), "PACKAGES.rds"); unlink("PACKAGES")`
	withMeta = `dir.create("Meta"); setwd("Archive"); saveRDS(list(aa = file.info("aa/aa_1.0.tar.gz")), "../Meta/archive.rds")`
)

var layouts = []struct {
	name    string
	entries []entry
	// then is R code that runs in the directory of the index.
	then, ask, want, problem string
	// beyond has the schemes for which the reference installs nothing.
	beyond string
}{
	{name: "PACKAGES", entries: plain, ask: "aa", want: "aa==1.0"},
	{name: "PACKAGES.gz", entries: plain, then: onlyGzip, ask: "aa", want: "aa==1.0", beyond: "file"},
	{name: "PACKAGES.gz pinned", entries: plain, then: onlyGzip, ask: "aa==1.0", want: "aa==1.0"},
	{name: "PACKAGES.rds", entries: plain, then: onlyRDS, ask: "aa", want: "aa==1.0"},
	{name: "Path and File", entries: moved, ask: "aa bb", want: "aa==1.0 bb==1.0"},
	{name: "Path and File pinned", entries: moved, ask: "aa==1.0 bb==1.0", want: "aa==1.0 bb==1.0"},
	{name: "Archive", entries: archived, ask: "aa==1.0", want: "aa==1.0"},
	{name: "Archive with Meta", entries: archived, then: withMeta, ask: "aa==1.0", want: "aa==1.0"},
	{name: "Archive alone", entries: archived[1:], ask: "aa==1.0", want: "aa==1.0"},
	{name: "Archive by version", entries: []entry{archived[0], {name: "aa", version: "1.0", path: "Archive/aa/1.0/", unlisted: true}}, ask: "aa==1.0", want: "aa==1.0", beyond: "file http"},
	{name: "unlisted", entries: []entry{archived[0], {name: "aa", version: "1.0", unlisted: true}}, ask: "aa==1.0", want: "aa==1.0", beyond: "file http"},
	{name: "versions", entries: several, ask: "aa", want: "aa==1.10"},
	{name: "versions pinned", entries: several, ask: "aa==1.9", want: "aa==1.9"},
	{name: "newer R", entries: several[2:], ask: "aa", problem: "needs R (>= 99.0)"},
	{name: "newer R pinned", entries: several, ask: "aa==2.0", problem: "needs R (>= 99.0)"},
	{name: "Windows", entries: []entry{{name: "aa", version: "1.0", fields: "OS_type: windows\n"}}, ask: "aa", problem: "another platform"},
	{name: "LinkingTo", entries: linking, ask: "aa", want: "aa==1.0 bb==1.0"},
	{name: "dependency beside the lock", entries: linking, ask: "aa==1.0", want: "aa==1.0 bb==1.0"},
	{name: "missing dependency", entries: []entry{{name: "aa", version: "1.0", fields: "Imports: bb\n"}}, ask: "aa", problem: "bb is needed, but is in none"},
	{name: "missing version", entries: plain, ask: "aa==0.1", problem: "version 0.1 is in none"},
	{name: "no index", entries: plain, then: `unlink("PACKAGES")`, ask: "aa", problem: "can't be read"},
}

//skerry:test needs=r,renv
func TestREnvironmentRepositoryLayouts(t *testing.T) {
	rtest.Require(t)
	for i, c := range layouts {
		schemes := []string{"http", "file"}
		if i > 3 { // the forms of an index depend most on the scheme
			schemes = slices.Concat(schemes[i%2:], schemes[:i%2])[:suitetest.Size(1, 2)]
		}
		for _, scheme := range schemes {
			t.Run(c.name+"/"+scheme, func(t *testing.T) {
				t.Parallel()
				r := rtest.New(t)
				if repository(t, r, c.entries); c.then != "" {
					rtest.Eval(t, "setwd(commandArgs(TRUE)[1]); "+c.then, r.Path(""))
				}
				url := "file://" + r.Dir
				if scheme == "http" {
					url = r.Serve()
				}
				result, got := install(t, Config{CRAN: url}, envmgr.Change{Packages: strings.Fields(c.ask)})
				if said := fmt.Sprint(result.Problems); got != c.want || !strings.Contains(said, c.problem) || c.problem == "" && said != "[]" {
					t.Errorf("installed %q, with %s", got, said)
				}
				wantTraced(t, r, url, result.Fetched, len(strings.Fields(c.want)))
				if i >= suitetest.Size(3, len(layouts)) { // the references take most of the time
					return
				}
				want := c.want
				if strings.Contains(c.beyond, scheme) {
					want = ""
				}
				if got := reference(t, url, strings.Fields(c.ask)); got != want {
					t.Errorf("the reference installed %q", got)
				}
			})
		}
	}
}

// wantTraced checks that each package has the digest of an archive in its source.
func wantTraced(t *testing.T, r *rtest.Repository, url string, fetched []envmgr.Package, count int) {
	t.Helper()
	if len(fetched) != count {
		t.Errorf("fetched %+v", fetched)
	}
	for _, p := range fetched {
		files, _ := filepath.Glob(strings.Replace(p.Source, url, r.Dir, 1) + "/*.tar.gz")
		if strings.HasPrefix(url, "http") {
			files = []string{strings.Replace(p.URL, url, r.Dir, 1)}
		}
		if !slices.ContainsFunc(files, func(file string) bool {
			content, err := os.ReadFile(file)
			return err == nil && fmt.Sprintf("%x", sha256.Sum256(content)) == p.SHA256
		}) {
			t.Errorf("not traced: %+v", p)
		}
	}
}

//skerry:test needs=r
func TestREnvironmentBioconductorRepositories(t *testing.T) {
	t.Parallel()
	rtest.Require(t)
	cran, mirror := rtest.New(t), rtest.New(t)
	repository(t, cran, plain)
	release := rtest.Bioconductor(t)
	for path, name := range map[string]string{"bioc": "soft", "data/annotation": "ann", "data/experiment": "exp", "books": "book"} {
		repository(t, mirror.Below("packages/"+release+"/"+path), []entry{{name: name, version: "1.0"}})
	}
	repository(t, mirror.Below("packages/"+release+"/workflows"), []entry{{name: "flow", version: "1.0", fields: "Imports: aa, soft, ann, exp\n"}})
	repository(t, mirror.Below("packages/3.1/bioc"), []entry{{name: "soft", version: "0.2"}})
	repository(t, mirror.Below("packages/3.0/bioc"), []entry{{name: "gone", version: "0.1"}})
	for _, c := range []struct {
		root, ask, releases, want string
	}{
		{mirror.Serve(), "flow book", "", "aa==1.0 ann==1.0 book==1.0 exp==1.0 flow==1.0 soft==1.0"},
		{"file://" + mirror.Dir, "soft gone==0.1", "3.1 3.0", "gone==0.1 soft==0.2"},
		{"file://" + mirror.Dir + "/packages/3.1/bioc", "soft", "", "soft==0.2"},
	} {
		result, got := install(t, Config{CRAN: "file://" + cran.Dir, Bioconductor: c.root}, envmgr.Change{Packages: strings.Fields(c.ask), BioconductorReleases: strings.Fields(c.releases)})
		if got != c.want || len(result.Problems) > 0 {
			t.Errorf("%s: installed %q, with %v", c.ask, got, result.Problems)
		}
	}
}

//skerry:test needs=r
func TestREnvironmentSourcesOfTheSite(t *testing.T) {
	rtest.Require(t)
	profile := filepath.Join(t.TempDir(), "Rprofile.site")
	if err := os.WriteFile(profile, []byte(`options(repos = c(CRAN = "https://cran.example"), BioC_mirror = "https://bioc.example/mirror")`+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("R_PROFILE", profile)
	s, err := New(Config{Interpreter: rtest.Program}).Sources(t.Context(), envmgr.Change{Bioconductor: true})
	if err != nil || s.Repositories["CRAN"] != "https://cran.example" || s.Bioconductor != "https://bioc.example/mirror" {
		t.Errorf("%+v %v", s, err)
	}
}

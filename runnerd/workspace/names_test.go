package workspace

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"skerry.internal/cas"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/problem"
)

func namedTree(t *testing.T, names string, files map[string]string) (*Workspace, *View) {
	t.Helper()
	for name := range strings.FieldsSeq(names) {
		files[name] = "needle\n"
	}
	w := newBed(t).workspace(t)
	return w, tree(t, w, files)
}

func unignored(t *testing.T, v *View, dir, pattern string) (paths []string) {
	t.Helper()
	g, err := ParseGlob("pattern", pattern)
	if err != nil {
		t.Fatal(pattern, err)
	}
	files, _, err := v.GlobUnignored(t.Context(), dir, g, 1000)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		paths = append(paths, f.Path)
	}
	slices.Sort(paths)
	return paths
}

func ripgrepFiles(t *testing.T, w *Workspace, args ...string) []string {
	t.Helper()
	if _, err := exec.LookPath("rg"); err != nil {
		suitetest.Require(t, "ripgrep", err)
	}
	cmd := exec.CommandContext(t.Context(), "rg", append(args, "--files", "--hidden", "--no-config", "--no-require-git", "--no-ignore-parent", "--no-ignore-global")...)
	cmd.Dir = w.Tree()
	out, err := cmd.Output()
	if err != nil && cmd.ProcessState.ExitCode() != 1 {
		t.Fatal(args, err)
	}
	return slices.Sorted(strings.FieldsSeq(string(out)))
}

const globNames = "a.py b.csv .h.py ].py {x}.py 表.csv r01.log r12.log src/a.py src/B.go src/x/c.py src/x/src/d.csv lib/src lib/x/a.py"

func TestGlobsAgreeWithRipgrep(t *testing.T) {
	w, v := namedTree(t, globNames, map[string]string{})
	for _, prefix := range []string{"", "!", "**/", "*/", "src/", "!src/", "src/**/", "{src,lib/x}/", "**/x/**/"} {
		for name := range strings.FieldsSeq(`* ** *.py *.{py,csv} ?.py [!a].py [^a].py [A-Z]* []a].py \{x\}.py [{]* a**y src src/** {a,c}.{py,go} 表*`) {
			p := prefix + name
			if got, want := unignored(t, v, "", p), ripgrepFiles(t, w, "-g", p); !slices.Equal(got, want) {
				t.Errorf("%s: %q, ripgrep has %q", p, got, want)
			}
		}
	}
}

func TestShellGlobs(t *testing.T) {
	_, v := namedTree(t, globNames, map[string]string{})
	for _, c := range [][3]string{
		{"", "/workspace/a*", "a.py"}, {"src", "/workspace/src/*.py", "src/a.py"}, {"/workspace/lib", "/workspace/**/*.py", "lib/x/a.py"},
		{"", "./a.py", "a.py"}, {"", "r{01..11}.log", "r01.log"}, {"", "r[[:digit:]]2*", "r12.log"}, {"", "{b.csv,{B,z}.go}", "b.csv src/B.go"},
		{"", "lib/", "lib/src lib/x/a.py"},
	} {
		if got := strings.Join(unignored(t, v, c[0], c[1]), " "); got != c[2] {
			t.Errorf("%q: got %q", c, got)
		}
	}
	for _, bad := range []string{"/data/*", "~/*.py", "*.@(py|go)", "{1..999999999}", strings.Repeat("{a,b}", 500)} {
		if _, err := ParseGlob("glob", bad); problem.Of(err) == nil {
			t.Errorf("%.20q: %v", bad, err)
		}
	}
}

func TestIgnoreRulesAgreeWithRipgrep(t *testing.T) {
	for _, rules := range []string{"*.py\n!a.py", "# a\r\nsrc/\r\n*.log  \r\n", "/src\n!src/a.py", "**/x/*.py", "src/**\n!*.go", "*\n!*/\n!*.csv", "/a.py\nr[0-9]2*"} {
		w, v := namedTree(t, globNames, map[string]string{".gitignore": rules, "src/x/.gitignore": "!c.py\n/src/*.csv"})
		if got, want := unignored(t, v, "", "*"), ripgrepFiles(t, w); !slices.Equal(got, want) {
			t.Errorf("%q: %q, ripgrep has %q", rules, got, want)
		}
	}
}

func TestIgnoredFilesComeLast(t *testing.T) {
	w, committed := namedTree(t, ".venv/a .venv/b s/a.log s/b z", map[string]string{".gitignore": "\uFEFF.venv/\n*.log"})
	check := func(got []string, want string) {
		t.Helper()
		if strings.Join(got, " ") != want {
			t.Errorf("got %q, want %s", got, want)
		}
	}
	for _, v := range []*View{committed, w.MountView(w.Tree())} {
		var listed, found []string
		for after, more := "", true; more && len(listed) < 20; {
			files, next, err := v.List(t.Context(), List{Recursive: true, Limit: 1, After: after})
			if err != nil {
				t.Fatal(err)
			}
			after, more, listed = files[0].Path, next, append(listed, files[0].Path)
		}
		check(listed, ".gitignore s s/b z .venv .venv/a .venv/b s/a.log")
		for after := new(GrepPlace); after != nil && len(found) < 20; {
			page, err := v.Grep(t.Context(), Grep{Pattern: pattern(t, "needle", false, true), Limit: 1, After: *after})
			if err != nil {
				t.Fatal(err)
			}
			after, found = page.Next, append(found, page.Matches[0].Path)
		}
		check(found, "s/b z .venv/a .venv/b s/a.log")
		check(unignored(t, v, ".venv", "*"), ".venv/a .venv/b")
	}
	c, err := Changes(t.Context(), w.manager.store, cas.Digest{}, committed.Tree, 4)
	if err != nil || !slices.Contains(c.Created, "z") || len(c.Created) != 4 || !c.Truncated {
		t.Error(c, err)
	}
}

func TestPrintedPaths(t *testing.T) {
	w, committed := namedTree(t, "src/train.py d\xff/a x\xfe x\xff .netrc", map[string]string{"a\nb": ""})
	for _, v := range []*View{committed, w.MountView(w.Tree())} {
		for asked, want := range map[string]string{"/workspace/src/train.py": "src/train.py", "d\uFFFD/a": "d\xff/a", `"x\376"`: "x\xfe", `"a\nb"`: "a\nb"} {
			if _, got, err := v.Lookup(t.Context(), asked, true); got != want || err != nil {
				t.Errorf("%q: %q, %v", asked, got, err)
			}
		}
		for _, asked := range []string{"SRC/trian.py", `src\train.py`, "src/train.py:12", "~/src/train", "file:///workspace/src/train.py"} {
			if _, _, err := v.Lookup(t.Context(), asked, true); err == nil || !strings.Contains(err.Error(), `mean "src/train.py"`) {
				t.Errorf("%q: %v", asked, err)
			}
		}
		for asked, want := range map[string]string{"x\uFFFD": problem.InvalidArgument, `"\x2enetrc"`: problem.PathSensitive, `"\x2e./a"`: problem.PathOutside} {
			if _, _, err := v.Lookup(t.Context(), asked, true); problem.Of(err).GetReason() != want {
				t.Errorf("%q: %v", asked, err)
			}
		}
	}
	for asked, want := range map[string]string{"~/a": "", "$HOME/a": "", "./~/a": "~/a", "~$a.docx": "~$a.docx", "d\uFFFD/new": "d\xff/new"} {
		if got, err := targetPath(w.Tree(), asked); got != want || (err != nil) != (want == "") {
			t.Errorf("%q: %q, %v", asked, got, err)
		}
	}
}

func TestSuggestsPathsPrintedInASubdirectory(t *testing.T) {
	w, committed := namedTree(t, "proj/src/an.py proj/twice other/twice .venv/src/an.py gcloud/key", map[string]string{})
	for _, v := range []*View{committed, w.MountView(w.Tree())} {
		for asked, want := range map[string]string{"src/an.py": "proj/src/an.py", "./src/an.py:7:1": "proj/src/an.py", "twice": "", "key": ""} {
			_, _, err := v.Lookup(t.Context(), asked, true)
			if problem.Of(err).GetReason() != problem.NotFound {
				t.Fatalf("%q: %v", asked, err)
			}
			if _, got, _ := strings.Cut(err.Error(), "did you mean "); !strings.Contains(got, want) || (got == "") != (want == "") {
				t.Errorf("%q: %v", asked, err)
			}
		}
	}
}

func FuzzGlobNegation(f *testing.F) {
	f.Add("**/{a,[!b]{1..3}}*", "a")
	f.Fuzz(func(t *testing.T, pattern, name string) {
		g, err := ParseGlob("glob", pattern)
		not, notErr := ParseGlob("glob", "!"+pattern)
		if err == nil && notErr == nil && !strings.HasPrefix(pattern, "!") && g.Match(name) && not.Match(name) {
			t.Fatal("both match")
		}
	})
}

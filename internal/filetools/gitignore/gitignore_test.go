package gitignore

import (
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/suitetest"
)

var files = []string{"a.c", "b", "ab", "a b", "a ", "#a", "!a", `a\`, "é", "a\xff", "{a,b}", "[a]", "-", "]", "A", "1", ".h", "*", "a\r",
	"a/a", "a/a.c", "a/b/a", "a/b/b/a.c", "a/é", "d/b", "d/a/b", "d/d/d/a", "ü/a", "ü/b/a"}

// included lists the files that the rules in each directory leave.
func included(ignoreFiles map[string]string) (out []string) {
	for _, file := range files {
		var rules Rules
		dir, ignored := "", false
		for name := range strings.SplitSeq(file, "/") {
			rules = rules.With(dir, ignoreFiles[dir])
			ignored = ignored || rules.Ignores(dir+name, dir+name != file)
			dir += name + "/"
		}
		if !ignored {
			out = append(out, file)
		}
	}
	slices.Sort(out)
	return out
}

func randomRules(r *rand.Rand) string {
	parts := []string{"a", "b", "d", "*", "*", "**", "***", "?", "??", "*.c", "a*", "[ab]", "[!a]", "[^a]*", "[a-c]", "é", "ü", ".", ".*"}
	var text strings.Builder
	for range 1 + r.IntN(3) {
		text.WriteString([]string{"", "", "!", "/", "!/"}[r.IntN(5)] + parts[r.IntN(len(parts))])
		for range r.IntN(3) {
			text.WriteString("/" + parts[r.IntN(len(parts))])
		}
		text.WriteString([]string{"\n", "\n", "/\n", " \n", "\r\n"}[r.IntN(5)])
	}
	return text.String()
}

func TestRulesAgreeWithGit(t *testing.T) {
	_, err := exec.LookPath("git")
	suitetest.Require(t, "git", err)
	var cases []map[string]string
	for _, text := range []string{"\uFEFFb", "b\r\n", "b\r", "a\r\r\n", "a \n", `a\ `, `a\  `, `a\\ `, `a\`, `\#a`, "#a", `\!a`, " b", "b\t", "{a,b}", `\[a]`, "[a", "[]]", "[!]]", "[a-]", "[-a]",
		"[[:upper:]]", "[[:digit:][:punct:]]", "[[:print:]]", "[[:graph:]]", "a[[:cntrl:]]", "[[:none:]]", `\*`, "./b", "a//a", "a/../b", "//b", "a//", `a\/a`, "/", "!", "a/**/", "**/", "a?", "[é]?",
		"*\n!*/\n!*.c", "a/\n!a/a", "a/*\n!a/a", "/*\n!/a\n/a/*\n!/a/b", "a/**\n!a/b/\n!a/b/a"} {
		cases = append(cases, map[string]string{"": text})
	}
	r := rand.New(rand.NewPCG(1, 2))
	for range suitetest.Size(150, 1000) {
		cases = append(cases, map[string]string{"": randomRules(r), "a/": randomRules(r), "ü/": randomRules(r)})
	}
	root := t.TempDir()
	write := func(name, text string) {
		name = filepath.Join(root, name)
		os.MkdirAll(filepath.Dir(name), 0o755)
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	git := func(args ...string) string {
		out, err := exec.Command("git", append([]string{"-C", root}, args...)...).Output()
		if err != nil {
			t.Fatal(err)
		}
		return string(out)
	}
	git("init")
	for _, file := range files {
		write(file, "")
	}
	for _, ignoreFiles := range cases {
		for _, dir := range []string{"", "a/", "ü/"} {
			write(dir+".gitignore", ignoreFiles[dir])
		}
		want, got := strings.Split(git("ls-files", "-z", "--others", "--exclude-per-directory=.gitignore"), "\x00"), included(ignoreFiles)
		for _, file := range files {
			if slices.Contains(want, file) != slices.Contains(got, file) {
				t.Errorf("%q: git includes %q: %v", ignoreFiles, file, slices.Contains(want, file))
			}
		}
	}
}

// A last rule decides, whatever comes before it.
func FuzzRules(f *testing.F) {
	f.Add("**/{a,[!b]{1..3}}*\n!\\", "a/b")
	f.Add("/é/[\\/\n***", "é/\xff")
	f.Fuzz(func(t *testing.T, text, p string) {
		rules := Rules{}.With("é/", text)
		rules.Ignores("é/"+p, true)
		if !rules.With("é/", "*").Ignores("é/"+p, false) || rules.With("é/", "!*").Ignores("é/"+p, false) {
			t.Fatal("an earlier rule decided")
		}
	})
}

package workspace

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/filetools/linesearch"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// tree writes files past the daemon, as a command does, and commits them.
func tree(t testing.TB, w *Workspace, files map[string]string) *View {
	t.Helper()
	for p, content := range files {
		full := filepath.Join(w.Tree(), p)
		if err := os.MkdirAll(filepath.Dir(full), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(full, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	commit(t, w, "execution:1")
	v, err := w.View(t.Context(), "")
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func pattern(t testing.TB, text string, isRegex, caseSensitive bool) *Pattern {
	t.Helper()
	p, err := ParsePattern(text, isRegex, caseSensitive)
	if err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	return p
}

func places(matches []*skerryv1.GrepMatch) string {
	var out []string
	for _, m := range matches {
		out = append(out, fmt.Sprintf("%s:%d:%s", m.Path, m.Line, m.Text))
	}
	return strings.Join(out, "|")
}

func TestGrep(t *testing.T) {
	w := newBed(t).workspace(t)
	v := tree(t, w, map[string]string{
		"a.txt": "one\nTwo two\nthree", "d/b.csv": "x.y\nxzy\n\u00dcber\n", "d/bin": "two\x00", "control": "\x01two \xfc\n", "empty": "",
		".ssh/id": "two", ".env": "two", ".env.d/x": "two", ".config/gcloud/x": "two", "e/.config/y": "two\n",
	})
	if err := os.Symlink("a.txt", w.Tree()+"/link"); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		text            string
		regex, sensible bool
		path, glob      string
		want            string
	}{
		{text: "TWO", want: ".env.d/x:1:two|a.txt:2:Two two|e/.config/y:1:two"},
		{text: "Two", sensible: true, want: "a.txt:2:Two two"},
		{text: "x.y", want: "d/b.csv:1:x.y"},
		{text: "x.y", regex: true, want: "d/b.csv:1:x.y|d/b.csv:2:xzy"},
		{text: "^t.*e$", regex: true, want: "a.txt:3:three"},
		{text: "\u00fcBER", want: "d/b.csv:3:\u00dcber"},
		{text: "two", path: "a.txt", want: "a.txt:2:Two two"},
		{text: "x", path: "d", glob: "*.txt"},
		{text: "x", path: "d", glob: "*.csv", want: "d/b.csv:1:x.y|d/b.csv:2:xzy"},
	} {
		req := Grep{Pattern: pattern(t, c.text, c.regex, c.sensible), Path: c.path, Limit: 10}
		if c.glob != "" {
			req.Glob, _ = ParseGlob("glob", c.glob)
		}
		page, err := v.Grep(t.Context(), req)
		if err != nil || places(page.Matches) != c.want || page.Next != nil {
			t.Errorf("%+v: %v %v %v", c, places(page.Matches), page.Next, err)
		}
	}
	page, err := v.Grep(t.Context(), Grep{Pattern: pattern(t, "two", false, false), Limit: 10, Path: "d"})
	if err != nil || page.Binary != 1 || page.Searched != 1 {
		t.Errorf("%+v %v", page, err)
	}
	for path, want := range map[string]string{"none": problem.NotFound, "../x": problem.PathOutside, ".ssh": problem.PathSensitive, ".env": problem.PathSensitive} {
		if _, err := v.Grep(t.Context(), Grep{Pattern: pattern(t, "x", false, false), Limit: 1, Path: path}); reason(err) != want {
			t.Errorf("%s: %v, want %s", path, err, want)
		}
	}
}

// Pages together have every match once, at every limit, also when time ends them.
func TestGrepPages(t *testing.T) {
	files := map[string]string{}
	for i := range 300 {
		files[fmt.Sprintf("d%d/f%d", i%7, i)] = strings.Repeat("no\n", i%3) + strings.Repeat("yes\n", i%4)
	}
	v := tree(t, newBed(t).workspace(t), files)
	p := pattern(t, "YES", false, false)
	whole, err := v.Grep(t.Context(), Grep{Pattern: p, Limit: 1000})
	if err != nil || len(whole.Matches) != 450 || whole.Next != nil {
		t.Fatalf("%d matches, %v", len(whole.Matches), err)
	}
	for _, c := range []Grep{{Limit: 450}, {Limit: 449}, {Limit: 7}, {Limit: 1000, Within: 1}} {
		c.Pattern = p
		var got []*skerryv1.GrepMatch
		for pages := 0; ; pages++ {
			page, err := v.Grep(t.Context(), c)
			if err != nil || len(page.Matches) > c.Limit {
				t.Fatal(len(page.Matches), err)
			}
			got = append(got, page.Matches...)
			if page.Next == nil {
				break
			}
			c.After = *page.Next
		}
		if places(got) != places(whole.Matches) {
			t.Errorf("limit %d: %d matches", c.Limit, len(got))
		}
	}
}

// Every way of searching finds what the plain expression finds line by line,
// across the edges of the objects that a large file is stored in.
func TestGrepAgreesWithRegexp(t *testing.T) {
	var large strings.Builder
	random := rand.New(rand.NewPCG(1, 2))
	lines := map[uint64]string{} // those that may match, by number; the others make the file large
	filler := strings.Repeat("-", 1000) + "\n"
	for number := uint64(1); large.Len() < 2300<<10; number += 2 {
		lines[number] = fmt.Sprintf("%x Sample_%d \u00e9t\u00e9", random.Uint64(), random.IntN(900))
		large.WriteString(lines[number] + "\n" + filler)
	}
	v := tree(t, newBed(t).workspace(t), map[string]string{"large": large.String()})
	for _, c := range []struct {
		text            string
		regex, sensible bool
		same            string
	}{
		{"SAMPLE_77", false, false, "(?i)sample_77"}, {"Sample_77", false, true, "Sample_77"}, {"\u00c9T\u00c9", false, false, "(?i)\u00e9t\u00e9"},
		{`sample_\d{2}\b`, true, false, `(?i)sample_\d{2}\b`}, {`^ff+[0-9]`, true, true, `^ff+[0-9]`}, {`(a|b)(a|b)+.*_7.* `, true, true, `(a|b)(a|b)+.*_7.* `},
	} {
		same := regexp.MustCompile(c.same)
		var want []uint64
		for _, number := range slices.Sorted(maps.Keys(lines)) {
			if same.MatchString(lines[number]) && len(want) < 1000 {
				want = append(want, number)
			}
		}
		page, err := v.Grep(t.Context(), Grep{Pattern: pattern(t, c.text, c.regex, c.sensible), Limit: 1000})
		if err != nil {
			t.Fatal(err)
		}
		var got []uint64
		for _, m := range page.Matches {
			got = append(got, m.Line)
		}
		if len(want) == 0 || !slices.Equal(got, want) {
			t.Errorf("%s: %d matches, want %d", c.text, len(got), len(want))
		}
	}
}

func TestGrepLongLines(t *testing.T) {
	long := strings.Repeat("\u00e4", 3<<20) + "needle" + strings.Repeat("\u00e4", 1000)
	v := tree(t, newBed(t).workspace(t), map[string]string{
		"exact": "needle" + strings.Repeat("x", 494), "over": "needle" + strings.Repeat("x", 495), "z": long + "\nneedle\n"})
	page, err := v.Grep(t.Context(), Grep{Pattern: pattern(t, "needle", false, true), Limit: 10})
	if err != nil || len(page.Matches) != 4 {
		t.Fatalf("%d matches, %v", len(page.Matches), err)
	}
	for i, omitted := range []bool{false, true, true, false} {
		m := page.Matches[i]
		if (m.OmittedBytes > 0) != omitted || len(m.Text) > linesearch.MaxShownLine || !strings.Contains(m.Text, "needle") || strings.Contains(m.Text, "\uFFFD") {
			t.Errorf("%s:%d shows %d bytes, %d omitted", m.Path, m.Line, len(m.Text), m.OmittedBytes)
		}
	}
	if last := page.Matches[3]; last.Line != 2 {
		t.Errorf("the line behind a long one is %d", last.Line)
	}
}

func TestPatternLimits(t *testing.T) {
	for _, c := range []struct {
		text  string
		regex bool
		want  string
	}{
		{strings.Repeat("x", 1000), false, ""}, {strings.Repeat("x", 1001), false, problem.LimitExceeded}, {"", false, problem.InvalidArgument},
		{"a\nb", false, problem.InvalidArgument}, {"(", false, ""}, {"(", true, problem.InvalidArgument}, {"x{999}", true, ""},
		{"(xyz){999}", true, problem.LimitExceeded}, {strings.Repeat("x{999}", 100), true, problem.LimitExceeded}, {`(?=x)`, true, problem.InvalidArgument},
	} {
		if _, err := ParsePattern(c.text, c.regex, true); reason(err) != c.want {
			t.Errorf("%.20q: %v, want %q", c.text, err, c.want)
		}
	}
}

// A costly expression on one endless line ends with its caller.
func TestGrepEndsWithItsCaller(t *testing.T) {
	v := tree(t, newBed(t).workspace(t), map[string]string{"a": strings.Repeat("x", 1<<20)})
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := v.Grep(ctx, Grep{Pattern: pattern(t, "(x?){490}[0-9]", true, true), Limit: 1}); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
}

func TestGlobFiles(t *testing.T) {
	w := newBed(t).workspace(t)
	files := map[string]string{".ssh/k.txt": "", "d/e/deep.txt": ""}
	for i := range 50 {
		files[fmt.Sprintf("d/%02d.txt", i)] = ""
	}
	tree(t, w, files)
	for i := range 50 {
		at := time.Unix(int64(1000+i), 0)
		if err := os.Chtimes(fmt.Sprintf("%s/d/%02d.txt", w.Tree(), i), at, at); err != nil {
			t.Fatal(err)
		}
	}
	v := tree(t, w, map[string]string{"d/x.csv": ""})
	for _, c := range []struct {
		dir, glob string
		limit     int
		first     string
		n         int
		total     uint64
	}{{"", "d/*.txt", 3, "d/49.txt", 3, 50}, {"d", "*.txt", 100, "d/e/deep.txt", 51, 51}, {"", "*.none", 3, "", 0, 0}, {"", "**/[01]?.txt", 5, "d/19.txt", 5, 20}} {
		g, err := ParseGlob("pattern", c.glob)
		if err != nil {
			t.Fatal(err)
		}
		got, total, err := v.GlobFiles(t.Context(), c.dir, g, c.limit)
		if err != nil || len(got) != c.n || total != c.total || (c.n > 0 && got[0].Path != c.first) {
			t.Errorf("%+v: %d of %d, %v, %v", c, len(got), total, got, err)
		}
	}
}

// BenchmarkGrep searches 100,000 files of 600 MB together, beside ripgrep where
// it is installed, and lists pages of them.
func BenchmarkGrep(b *testing.B) {
	// On a busy machine the processor's time tells more than the clock.
	cpu := func(who int) float64 {
		var u unix.Rusage
		_ = unix.Getrusage(who, &u)
		return float64(u.Utime.Nano()+u.Stime.Nano()) / 1e9
	}
	w := newBed(b).workspace(b)
	random := rand.New(rand.NewPCG(1, 2))
	var text strings.Builder
	for text.Len() < 1<<20 {
		fmt.Fprintf(&text, "%d,value %x of a line in a table\n", text.Len(), random.Uint64())
	}
	for i := range 100_000 {
		dir := fmt.Sprintf("%s/d%03d", w.Tree(), i/500)
		if i%500 == 0 {
			if err := os.Mkdir(dir, 0o755); err != nil {
				b.Fatal(err)
			}
		}
		at := random.IntN(text.Len() - 6000)
		if err := os.WriteFile(fmt.Sprintf("%s/f%d", dir, i), []byte(text.String()[at:at+6000]), 0o644); err != nil {
			b.Fatal(err)
		}
	}
	v := tree(b, w, map[string]string{"d007/f": "the Needle\n"})
	for _, c := range []struct {
		text            string
		regex, sensible bool
		rg              []string
	}{{"Needle", false, true, []string{"-F"}}, {"needle", false, false, []string{"-F", "-i"}}, {`need[a-z]+\b`, true, false, []string{"-i"}}} {
		for name, v := range map[string]*View{"": v, "/live": w.MountView(w.Tree())} {
			b.Run(strings.Join(c.rg, "")+name, func(b *testing.B) {
				b.Log("budget: 1.5 times ripgrep")
				before := cpu(unix.RUSAGE_SELF)
				defer func() { b.ReportMetric((cpu(unix.RUSAGE_SELF)-before)/float64(b.N), "cpu-s/op") }()
				for b.Loop() {
					page, err := v.Grep(b.Context(), Grep{Pattern: pattern(b, c.text, c.regex, c.sensible), Limit: 100})
					if err != nil || len(page.Matches) != 1 || page.Searched != 100_001 {
						b.Fatal(page, err)
					}
				}
			})
		}
		b.Run(strings.Join(c.rg, "")+"/ripgrep", func(b *testing.B) {
			if _, err := exec.LookPath("rg"); err != nil {
				b.Skip("ripgrep is not installed")
			}
			before := cpu(unix.RUSAGE_CHILDREN)
			defer func() { b.ReportMetric((cpu(unix.RUSAGE_CHILDREN)-before)/float64(b.N), "cpu-s/op") }()
			for b.Loop() {
				if out, err := exec.Command("rg", append(c.rg, "--no-ignore", "--hidden", "-e", c.text, w.Tree())...).Output(); err != nil || !strings.Contains(string(out), "the Needle") {
					b.Fatal(string(out), err)
				}
			}
		})
	}
	b.Run("list", func(b *testing.B) {
		b.Log("budget: 20 ms")
		for b.Loop() {
			if _, _, err := v.List(b.Context(), List{Recursive: true, Limit: 500, After: "d100/f50100"}); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("glob", func(b *testing.B) {
		g, err := ParseGlob("pattern", "**/f9*9")
		if err != nil {
			b.Fatal(err)
		}
		for b.Loop() {
			if _, _, err := v.GlobFiles(b.Context(), "", g, 200); err != nil {
				b.Fatal(err)
			}
		}
	})
}

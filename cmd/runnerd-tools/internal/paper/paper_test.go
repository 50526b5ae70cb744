package paper

import (
	"context"
	"errors"
	"fmt"
	"image/png"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"skerry.internal/internal/api/toolspec"
	"skerry.internal/internal/testkit/pdftest"
	"skerry.internal/proto/problem"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// workspace returns a directory with the file in.pdf.
func workspace(t *testing.T, pdf []byte) string {
	t.Helper()
	for _, program := range []string{"pdftotext", "qpdf"} {
		if _, err := exec.LookPath(program); err != nil && os.Getenv("SKERRY_REQUIRE_PROBES") == "" {
			t.Skip(err)
		}
	}
	dir := t.TempDir()
	check(t, writeFile(dir, "in.pdf", pdf))
	return dir
}

// extract returns the result and a function that reads a file of the analysis.
func extract(t *testing.T, dir string) (*toolspec.Paper, func(string) string) {
	t.Helper()
	p, err := Extract(t.Context(), dir, "in.pdf")
	check(t, err)
	return p, func(name string) string {
		data, err := os.ReadFile(filepath.Join(dir, filepath.Dir(p.TextPath), name))
		check(t, err)
		return string(data)
	}
}

func wantRefused(ctx context.Context, t *testing.T, dir, path, reason, text string) {
	t.Helper()
	_, err := Extract(ctx, dir, path)
	if p, ok := errors.AsType[*problem.Error](err); !ok || p.Reason != reason || !strings.Contains(p.Message+p.Limit, text) {
		t.Errorf("got %v, want %s with %q", err, reason, text)
	}
	if entries, _ := os.ReadDir(dir); len(entries) != 1 {
		t.Errorf("the workspace has %v", entries)
	}
}

func drawTable(y int, rows ...string) (content string) {
	for i, row := range rows {
		for j, cell := range strings.Split(row, ",") {
			content += pdftest.Text(5+60*j, y-12*i, cell)
		}
	}
	return content
}

func TestTwoColumnsChineseAndScan(t *testing.T) {
	const prose, chinese = "%s %02d is a line of prose that fills the whole column", "蛋白质结构预测的深度学习方法"
	var right, both string
	for i := range 20 {
		left := pdftest.Text(50, 700-12*i, fmt.Sprintf(prose, "west", i))
		line := pdftest.Text(320, 700-12*i, fmt.Sprintf(prose, "east", i))
		both, right = both+left+line, right+line
	}
	rows := []string{"Model,Top 1,R&D", "small,,0.5", "large,81.2,0.9"}
	p, read := extract(t, workspace(t, pdftest.Document(600, both, right+drawTable(676, rows...), pdftest.Chinese(50, 700, chinese), pdftest.Image(0, 0, 600))))
	text := read("fulltext.md")
	rest, found := text, false
	for _, want := range []string{"## Page 1", "west 00", "west 19", "east 00", "east 19", "## Page 2", "## Page 3", chinese, "## Page 4", "no text layer"} {
		if _, rest, found = strings.Cut(rest, want); !found {
			t.Fatalf("%q is missing or out of order:\n%s", want, text)
		}
	}
	if p.PageCount != 4 || p.TableCount != 1 || p.FigureCount != 1 || !slices.Equal(p.NeedsVision, []int{3, 4}) {
		t.Errorf("%+v", p)
	}
	if got := read("tables/table-0001-p2.csv"); got != strings.Join(rows, "\n")+"\n" {
		t.Errorf("table:\n%s", got)
	}
	for name, height := range map[string]int{"pages/page-0004.png": 1400, "images/figure-0001-p4.png": 32} {
		if c, err := png.DecodeConfig(strings.NewReader(read(name))); err != nil || c.Height != height || !strings.Contains(read(manifestName), name) {
			t.Errorf("%s: height %d, %v", name, c.Height, err)
		}
	}
}

func TestEncrypted(t *testing.T) {
	encrypted := func(password string) string {
		dir := workspace(t, pdftest.Document(100, pdftest.Text(5, 700, "protected")))
		check(t, exec.CommandContext(t.Context(), "qpdf", "--warning-exit-0", "--encrypt", password, "owner", "256", "--", "--replace-input", dir+"/in.pdf").Run())
		return dir
	}
	wantRefused(t.Context(), t, encrypted("secret"), "in.pdf", problem.InvalidArgument, "needs a password")
	if p, _ := extract(t, encrypted("")); p.Excerpt != "protected" {
		t.Errorf("with only an owner password: %+v", p)
	}
}

func TestSecondExtractionKeepsOtherFiles(t *testing.T) {
	dir := workspace(t, pdftest.Document(100, pdftest.Text(5, 700, "content")))
	p, read := extract(t, dir)
	check(t, errors.Join(writeFile(dir, filepath.Dir(p.TextPath)+"/notes.md", []byte("mine")), writeFile(dir, p.TextPath, nil)))
	extract(t, dir)
	if read("notes.md") != "mine" || !strings.Contains(read("fulltext.md"), "content") {
		t.Error("a file was lost")
	}
}

func TestBadInputChangesNothing(t *testing.T) {
	ctx, dir := t.Context(), workspace(t, []byte("<html>Sign in</html>"))
	wantRefused(ctx, t, dir, "in.pdf", problem.InvalidArgument, "cannot read")
	wantRefused(ctx, t, dir, "other.pdf", problem.NotFound, "no such file")
	wantRefused(ctx, t, dir, "", problem.InvalidArgument, "regular file")
	wantRefused(ctx, t, workspace(t, pdftest.Document(100, make([]string, 201)...)), "in.pdf", problem.LimitExceeded, "200 pages")
	expired, cancel := context.WithTimeout(ctx, 0)
	defer cancel()
	wantRefused(expired, t, dir, "in.pdf", problem.LimitExceeded, "120 s")
	t.Setenv("PATH", dir)
	wantRefused(ctx, t, dir, "in.pdf", problem.Unsupported, "pdfinfo")
	check(t, os.Truncate(dir+"/in.pdf", 50<<20))
	check(t, (&extraction{pdf: dir + "/in.pdf"}).identify())
	check(t, os.Truncate(dir+"/in.pdf", 50<<20+1))
	wantRefused(ctx, t, dir, "in.pdf", problem.LimitExceeded, "50 MiB")
}

//skerry:test slow norace
func TestCountLimits(t *testing.T) {
	pages := make([]string, 200)
	for i := range 257 {
		pages[199-i/2] += drawTable(700-i%2*100, "aa,bb", "cc,dd", "ee,ff")
	}
	pages[199] += strings.Repeat(pdftest.Image(0, 0, 50), 129)
	p, read := extract(t, workspace(t, pdftest.Document(100, pages...)))
	if p.PageCount != 200 || p.TableCount != 256 || p.FigureCount != 128 || strings.Count(read(manifestName), "previewPath") != 24 ||
		strings.Count(fmt.Sprint(p.Warnings), "only the first") != 3 {
		t.Errorf("%+v", p)
	}
}

func TestCharacterLimits(t *testing.T) {
	x := &extraction{manifest: manifest{PageCount: 3}}
	text := strings.Repeat("字", 79) + "\f" + strings.Repeat("字", 80) + "\f" + strings.Repeat("a", 20_000_000-159) + "\f"
	if _, err := x.paginate(text); err != nil || !x.Pages[0].NeedsVision || x.Pages[1].NeedsVision {
		t.Errorf("%+v, %v", x.Pages, err)
	}
	if _, err := x.paginate("a" + text); err == nil {
		t.Error("one character too many was accepted")
	}
}

func FuzzTables(f *testing.F) {
	var seed []byte
	for i := range 6 {
		seed = fmt.Appendf(seed, `<word xMin="%d" yMin="%d" xMax="%d" yMax="%d">a</word>`, i%2*50, i/2*12, i%2*50+9, i/2*12+9)
	}
	f.Add(string(seed))
	f.Fuzz(func(t *testing.T, page string) {
		for _, rows := range findTables(cellsByLine(parseWords(page))) {
			if len(rows) == 0 || len(rows[0]) < 2 {
				t.Errorf("degenerate table %q", rows)
			}
		}
	})
}

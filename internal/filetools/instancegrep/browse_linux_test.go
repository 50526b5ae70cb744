package instancegrep

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/linux/instancefs"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// TestMain also stands in for runnerd-shim.
func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == "files" {
		os.Exit(instancefs.Main(os.Args[2]))
	}
	os.Exit(m.Run())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// counted is a connection to the program that counts what it sends.
type counted struct {
	io.Writer
	from  io.Reader
	bytes int
}

func (c *counted) Read(p []byte) (int, error) {
	n, err := c.from.Read(p)
	c.bytes += n
	return n, err
}

func start(t *testing.T, op, path string) *counted {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), os.Args[0], instancefs.Request{Op: op, Path: path}.Args()...)
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() })
	return &counted{Writer: in, from: out}
}

func browse(t *testing.T, p *Page) (sent int) {
	t.Helper()
	conn := start(t, instancefs.Browse, p.Path)
	b, err := instancefs.NewBrowser(conn)
	must(t, err)
	must(t, p.Browse(t.Context(), b))
	return conn.bytes
}

func tree(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	return dir
}

func TestPagesHaveEachMatchOnce(t *testing.T) {
	files := map[string]string{"a/b": "x\nno\nx\nx", "a-b": "x\n", "a/c/d": "x\n", "caf\xe9: 5%": "x\nx\n", ".git/config": "x\n", "binary": "x\x00\x00\x01",
		"long": strings.Repeat("no\n", 50_000) + "x\n", "empty": ""}
	want := []string{"a/b:1", "a/b:3", "a/b:4", "a/c/d:1", "a-b:1", "caf\uFFFD: 5%:1", "caf\uFFFD: 5%:2", "long:50001"}
	for i := range 18 {
		files[fmt.Sprint("many/", 10+i)] = ""
	}
	files["many/99"], want = "x", append(want, "many/99:1")
	dir := tree(t, files)
	must(t, os.Symlink("a", filepath.Join(dir, "link")))
	for name, c := range map[string]struct {
		limit  uint32
		search func(*Page)
	}{
		"one page":   {0, func(p *Page) { browse(t, p) }},
		"short":      {2, func(p *Page) { browse(t, p) }},
		"no time":    {0, func(p *Page) { p.until = time.Time{}; browse(t, p) }},
		"downloaded": {2, func(p *Page) { must(t, p.Download(t.Context(), start(t, instancefs.Pack, dir), true)) }},
	} {
		var got []string
		for token, pages := "", 0; pages == 0 || token != "" && pages < 100; pages++ {
			p, err := New(&skerryv1.GrepInstanceFilesRequest{Path: dir, Pattern: "x", Limit: c.limit, PageToken: token})
			must(t, err)
			c.search(p)
			for _, m := range p.Result.Matches {
				got = append(got, fmt.Sprint(strings.TrimPrefix(m.Path, dir+"/"), ":", m.Line))
			}
			token = p.Result.NextPageToken
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %q", name, got)
		}
	}
}

func TestOnlyWhatIsSearchedIsRead(t *testing.T) {
	large := strings.Repeat("no\n", 1<<19)
	dir := tree(t, map[string]string{"a.log": large, "data.py": "", "src/earlier.py": large, "src/main.py": "x\n"})
	must(t, os.Truncate(filepath.Join(dir, "data.py"), 500<<20))
	p, err := New(&skerryv1.GrepInstanceFilesRequest{Path: dir, Pattern: "x", Glob: "*.py", PageToken: "0:src/main.py"})
	must(t, err)
	if sent := browse(t, p); len(p.Result.Matches) != 1 || sent > 1000 {
		t.Errorf("a later page read %d bytes: %v", sent, p.Result)
	}
	p, err = New(&skerryv1.GrepInstanceFilesRequest{Pattern: "x", Glob: dir + "/**/{data,main}.py"})
	must(t, err)
	if sent := browse(t, p); len(p.Result.Matches) != 1 || p.Result.BinaryFiles != 1 || sent > 2*instancefs.PieceBytes {
		t.Errorf("read %d bytes: %v", sent, p.Result)
	}
}

func FuzzHostileInstance(f *testing.F) {
	var session bytes.Buffer
	for _, frame := range []string{"browse", "d/top", "dda\x00fb\x00", "d", "fx\n"} {
		_ = instancefs.WriteFrame(&session, []byte(frame))
	}
	f.Add(session.Bytes(), "1:a%20b")
	f.Fuzz(func(t *testing.T, responses []byte, token string) {
		p, err := New(&skerryv1.GrepInstanceFilesRequest{Pattern: "x", Limit: 2, PageToken: token})
		b, silent := instancefs.NewBrowser(&counted{Writer: io.Discard, from: bytes.NewReader(responses)})
		if err == nil && silent == nil && p.Browse(t.Context(), b) == nil && len(p.Result.Matches) > 2 {
			t.Errorf("over the limit: %v", p.Result)
		}
	})
}

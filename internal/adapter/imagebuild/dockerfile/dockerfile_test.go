package dockerfile

import (
	"archive/tar"
	"cmp"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestParseRefusesByLine(t *testing.T) {
	for text, want := range map[string]string{
		"":                                     "no instructions",
		"ARG A":                                "no FROM",
		"RUN true":                             "D:1: only ARG",
		"FROM a\n\nRUNN true":                  "D:3: unknown instruction",
		"FROM a\nONBUILD FROM b":               "D:2: FROM isn't allowed",
		"FROM a\nRUN \\\n --mount=type=ssh ls": "D:2: RUN --mount",
		"FROM a\nRUN --network=host ls":        "D:2: RUN --network=host",
		"FROM a\nADD --checksum=c a b":         "D:2: ADD --checksum",
		"FROM a\nADD https://a.example/b /":    "D:2: ADD of a URL",
		"FROM a\nRUN <<END\nls":                "D:2: unterminated heredoc; end it",
		"# a\rFROM a\rRUNN true":               "D:3: unknown instruction",
		"# caf\xe9\nFROM a\nENV A=caf\xe9":     "D:3: the line is not UTF-8",
	} {
		if _, err := Parse("D", []byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestI10LargeFilesAreRefused(t *testing.T) {
	dir := t.TempDir()
	name := filepath.Join(dir, "Dockerfile")
	for want, text := range map[string]string{
		"":                                      strings.Repeat("RUN a \\\n b\n", 1999),
		"Dockerfile is over the limit of 1 MiB": strings.Repeat("RUN true\n", 1<<17),
		"limit of 1 MiB; move long scripts":     strings.Repeat("RUN true \n", 5_000_000), // 50 MB
		"over the limit of 20000 lines":         "RUN " + strings.Repeat("a\\\n", 20_000) + "a",
		"over the limit of 2000 instructions":   strings.Repeat("RUN true\n", 2000),
	} {
		if err := os.WriteFile(name, []byte("FROM a\n"+text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Read(name); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, ".dockerignore"), []byte(strings.Repeat("a\n", 1<<20)), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenContext(dir, name); err == nil || !strings.Contains(err.Error(), ".dockerignore is over the limit of 1 MiB") {
		t.Errorf("a large .dockerignore: %v", err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add("ARG A=1\nFROM a AS b\nRUN <<-END cat\n\tx\nEND\nCOPY --from=b <<X a /\ny\nX\nENV A=\"b\"\n")
	f.Fuzz(func(t *testing.T, text string) {
		if file, err := Parse("D", []byte(text)); err == nil && len(file.stages) == 0 {
			t.Error("accepted a file without a stage")
		}
	})
}

func TestContext(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "context")
	for name, content := range map[string]string{".dockerignore": "\ufeff# a comment\r\n**/*.log\r\n/secret\r\n!secret/public\r\nempty\r\n", "a.txt": "", "b.log": "",
		"src/c.txt": "", "src/d.log": "", "secret/key": "", "secret/public": "", "empty/x": "", "../outside": ""} {
		name = filepath.Join(dir, name)
		if err := cmp.Or(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(content), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	if err := cmp.Or(os.Symlink("../outside", dir+"/out"), os.Symlink("secret/key", dir+"/key"), os.Symlink("src", dir+"/lib")); err != nil {
		t.Fatal(err)
	}
	c, err := OpenContext(dir, dir+"/Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for pattern, want := range map[string]string{
		".": ".dockerignore a.txt key lib out secret secret/public src src/c.txt", "/src/": "c.txt", "lib": "c.txt", "secret": "public", "*.[tl]*": "a.txt", "*/*.txt": "c.txt c.txt",
		"nothing*": "", "../a.txt": "a.txt",
		"b.log": "b.log: it is excluded by .dockerignore", "key": "key: it is excluded by .dockerignore", "empty": "empty: it is excluded by .dockerignore",
		"../outside": "outside: no such file or directory in the context", "out": "out: a symlink leads outside the context; copy its target into the context",
	} {
		var got []string
		sources, err := c.sources([]string{pattern}, true)
		for _, s := range sources {
			err = cmp.Or(err, s.Walk(func(h *tar.Header, _ io.Reader) error { got = append(got, h.Name); return nil }))
		}
		if err != nil {
			got = append(got, err.Error())
		}
		if text := strings.Join(got, " "); text != want {
			t.Errorf("%s: got %q, want %q", pattern, text, want)
		}
	}
}

package executions

import (
	"bytes"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Secrets of a policy reach its commands and its servers, and nothing else: no
// record, no journal, no log, no error.
//
//skerry:test quick
func TestSecretsAreNowhereElse(t *testing.T) {
	t.Parallel()
	const inHeader, inEnv, inFile = "header-s3cr3t", "variable-s3cr3t", "file-s3cr3t"
	dir := t.TempDir()
	header := devtest.WriteFile(t, filepath.Join(dir, "header"), inHeader+"\n")
	variable := devtest.WriteFile(t, filepath.Join(dir, "variable"), inEnv+"\n")
	file := devtest.WriteFile(t, filepath.Join(dir, "file"), inFile+"\n")
	l, err := net.Listen("tcp", "127.0.0.2:0")
	if err != nil {
		t.Fatal(err)
	}
	got := make(chan string, 16)
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got <- r.Header.Get("Authorization")
		fmt.Fprint(w, "the page\n")
	})}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { s.Close() })
	address := l.Addr().String()
	config := devtest.WriteFile(t, filepath.Join(dir, "runnerd.yaml"), fmt.Sprintf(`
network:
  policies:
    web:
      allow: [%[1]q]
      public: true
      headers: [{host: %[1]q, name: Authorization, prefix: "Bearer ", value_file: %[2]s}]
      secrets: [{env: TOKEN, value_file: %[3]s}, {file: key, value_file: %[4]s}]
    bare: {allow: [%[1]q], public: true}
`, address, header, variable, file))
	d := devtest.NewWith(t, []string{"--runner-config", config})
	c := d.Admin()
	use := devtest.Fetch(address) + `; [ "${TOKEN%-*}" = variable ] && grep -q ^file-s3 /run/secrets/key && echo both`
	e := c.Wait(t, c.Start(t, use, &skerryv1.RunOptions{Network: "web"}).Id)
	devtest.WantState(t, e, "completed", "exited")
	if e.Stdout.Text != "the page\nboth\n" || <-got != "Bearer "+inHeader {
		t.Errorf("%q %q", e.Stdout.Text, e.Stderr.GetText())
	}
	// Neither another policy nor none has them.
	for _, network := range []string{"bare", "none"} {
		e := c.Wait(t, c.Start(t, `echo "[${TOKEN-}]"; ls /run/secrets`, &skerryv1.RunOptions{Network: network}).Id)
		if e.State != "failed" || e.Stdout.Text != "[]\n" {
			t.Errorf("%s: %v", network, e)
		}
	}
	// A value that can't be read starts nothing; the record names the secret alone.
	if err := os.Remove(variable); err != nil {
		t.Fatal(err)
	}
	e = c.Wait(t, c.Start(t, "echo ran", &skerryv1.RunOptions{Network: "web"}).Id)
	devtest.WantState(t, e, "failed", "start_failed")
	if !strings.Contains(e.Verdict.Detail, "secret TOKEN: its value can't be read") || strings.Contains(e.Verdict.Detail, dir) {
		t.Errorf("%v", e.Verdict)
	}
	d.Stop()
	wantAbsent(t, filepath.Join(d.Dir, "data"), inHeader, inEnv, inFile)
	if log := d.Log.String(); strings.Contains(log, "s3cr3t") {
		t.Errorf("the daemon's log: %s", log)
	}
}

// wantAbsent looks for the texts in every file below dir.
func wantAbsent(t *testing.T, dir string, texts ...string) {
	t.Helper()
	files := 0
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return suitetest.UnlessPrepared(err)
		}
		files++
		b, err := os.ReadFile(path)
		for _, text := range texts {
			if bytes.Contains(b, []byte(text)) {
				t.Errorf("%s has %q", path, text)
			}
		}
		return suitetest.UnlessPrepared(err)
	})
	if err != nil || files < 10 {
		t.Errorf("%d files read: %v", files, err)
	}
}

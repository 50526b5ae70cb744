// Package rtest writes R packages and repositories for tests.
package rtest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/tooltest"
)

// Program is the host's R.
const Program = "/usr/bin/R"

// Require skips, or fails where probes are required, without R and a compiler.
func Require(t testing.TB) {
	t.Helper()
	tooltest.Require(t, "r")
	for _, program := range []string{"/usr/bin/gcc", "/usr/bin/make"} {
		_, err := os.Stat(program)
		suitetest.Require(t, "R with a compiler", err)
	}
}

// Eval returns the output of R code.
func Eval(t testing.TB, code string, args ...string) string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), Program, append([]string{"--vanilla", "-s", "-e", code, "--args"}, args...)...).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return string(out)
}

// Bioconductor returns the default release of the host's R.
func Bioconductor(t testing.TB) string {
	t.Helper()
	return Eval(t, `setRepositories(ind = 2); cat(basename(dirname(getOption("repos"))))`)
}

// Archive returns a source package. fields are further lines of its DESCRIPTION.
func Archive(t testing.TB, name, version, fields string, files map[string]string) []byte {
	t.Helper()
	all := map[string]string{"DESCRIPTION": "Package: " + name + "\nVersion: " + version +
		"\nTitle: Test\nDescription: Test.\nLicense: GPL-2\nAuthor: Nobody\nMaintainer: Nobody <a@b.example>\n" + fields, "NAMESPACE": ""}
	maps.Copy(all, files)
	var b bytes.Buffer
	zipped := gzip.NewWriter(&b)
	archive := tar.NewWriter(zipped)
	for _, path := range slices.Sorted(maps.Keys(all)) {
		if err := archive.WriteHeader(&tar.Header{Name: name + "/" + path, Mode: 0o644, Size: int64(len(all[path])), ModTime: time.Unix(1e9, 0)}); err != nil {
			t.Fatal(err)
		}
		if _, err := archive.Write([]byte(all[path])); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(archive.Close(), zipped.Close()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// Repository is a tree like CRAN's.
type Repository struct {
	t   testing.TB
	Dir string
}

// New returns an empty repository.
func New(t testing.TB) *Repository { return &Repository{t, filepath.Join(t.TempDir(), "cran")} }

// Below returns a repository inside r, as a Bioconductor mirror has them.
func (r *Repository) Below(path string) *Repository {
	return &Repository{r.t, filepath.Join(r.Dir, path)}
}

// Path returns the location of a file in the directory of source packages.
func (r *Repository) Path(name string) string { return filepath.Join(r.Dir, "src/contrib", name) }

// Write adds a file to the directory of source packages.
func (r *Repository) Write(name string, content []byte) {
	r.t.Helper()
	if err := os.MkdirAll(filepath.Dir(r.Path(name)), 0o755); err != nil {
		r.t.Fatal(err)
	}
	if err := os.WriteFile(r.Path(name), content, 0o644); err != nil {
		r.t.Fatal(err)
	}
}

// Add makes a source package; files are by their path in it.
func (r *Repository) Add(name, version, imports string, files map[string]string) {
	r.t.Helper()
	if imports != "" {
		imports = "Imports: " + imports + "\n"
	}
	r.Write(name+"_"+version+".tar.gz", Archive(r.t, name, version, imports, files))
}

// Index has R list the packages.
func (r *Repository) Index() {
	r.t.Helper()
	Eval(r.t, `tools::write_PACKAGES(commandArgs(TRUE)[1], type = "source", latestOnly = FALSE)`, r.Path(""))
}

// Serve returns a URL with an address that sandboxes don't take for their own.
func (r *Repository) Serve() string {
	r.t.Helper()
	l, err := net.Listen("tcp", "127.0.0.2:0")
	if err != nil {
		r.t.Fatal(err)
	}
	server := &http.Server{Handler: http.FileServer(http.Dir(r.Dir)), ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(l) }()
	r.t.Cleanup(func() { _ = server.Close() })
	return "http://" + l.Addr().String()
}

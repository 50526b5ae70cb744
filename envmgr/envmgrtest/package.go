package envmgrtest

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"skerry.internal/internal/testkit/suitetest"
)

// Placeholder is the prefix that packages are built for: tools put the real one into
// files that have it.
var Placeholder = "/opt/" + strings.Repeat("placeholder_", 16)

// Package is a conda package before it is packed.
type Package struct {
	Name, Version string
	// Binary packages are for Subdir, others for all platforms; Python: these have
	// modules below site-packages.
	Binary, Python bool
	Depends        []string
	Files          map[string]string // by path

	mode  map[string]fs.FileMode
	times map[string]time.Time
}

// Module is a package of one Python module of its name.
func Module(name, version, code string, depends ...string) Package {
	info := "site-packages/" + name + "-" + version + ".dist-info/"
	return Package{Name: name, Version: version, Python: true, Depends: append([]string{"python"}, depends...), Files: map[string]string{
		"site-packages/" + name + ".py": code, info + "METADATA": "Metadata-Version: 2.1\nName: " + name + "\nVersion: " + version + "\n",
		info + "INSTALLER": "conda\n", info + "RECORD": name + ".py,,\n"}}
}

func (p Package) stem() string { return p.Name + "-" + p.Version + "-0" }

func (p Package) path() string {
	if p.Binary {
		return Subdir + "/" + p.stem() + ".conda"
	}
	return "noarch/" + p.stem() + ".conda"
}

// record is the package's in the channel's index.
func (p Package) record() map[string]any {
	subdir, _, _ := strings.Cut(p.path(), "/")
	record := map[string]any{"name": p.Name, "version": p.Version, "build": "0", "build_number": 0, "depends": append([]string{}, p.Depends...), "license": "MIT", "subdir": subdir}
	if !p.Binary {
		record["noarch"] = "generic"
	}
	if p.Python {
		record["noarch"] = "python"
	}
	return record
}

// archive has the form whose names end with .conda: two compressed archives in one.
func (p Package) archive(record map[string]any) []byte {
	info := map[string]string{"info/index.json": encoded(record), "info/paths.json": encoded(p.paths()), "info/about.json": "{}"}
	if p.Python {
		info["info/link.json"] = `{"noarch":{"type":"python"},"package_metadata_version":1}`
	}
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	for _, f := range []struct {
		name    string
		content []byte
	}{{"metadata.json", []byte(`{"conda_pkg_format_version":2}`)}, {"pkg-" + p.stem() + ".tar.zst", p.tar()}, {"info-" + p.stem() + ".tar.zst", Package{Files: info}.tar()}} {
		size := uint64(len(f.content))
		// Sizes come first, as in real ones: they are read as they come.
		to, err := z.CreateRaw(&zip.FileHeader{Name: f.name, Method: zip.Store, CRC32: crc32.ChecksumIEEE(f.content), CompressedSize64: size, UncompressedSize64: size})
		if err == nil {
			_, err = to.Write(f.content)
		}
		must(err)
	}
	must(z.Close())
	return b.Bytes()
}

func (p Package) paths() any {
	type entry struct {
		Path        string `json:"_path"`
		Type        string `json:"path_type"`
		Sum         string `json:"sha256"`
		Size        int    `json:"size_in_bytes"`
		Placeholder string `json:"prefix_placeholder,omitempty"`
		Mode        string `json:"file_mode,omitempty"`
	}
	list := []entry{}
	for _, path := range slices.Sorted(maps.Keys(p.Files)) {
		content := p.Files[path]
		e := entry{Path: path, Type: "hardlink", Sum: fmt.Sprintf("%x", sha256.Sum256([]byte(content))), Size: len(content)}
		if strings.Contains(content, Placeholder) {
			e.Placeholder, e.Mode = Placeholder, "text"
			if strings.Contains(content, "\x00") {
				e.Mode = "binary"
			}
		}
		list = append(list, e)
	}
	return map[string]any{"paths_version": 1, "paths": list}
}

func (p Package) tar() []byte {
	var b bytes.Buffer
	zipped, err := zstd.NewWriter(&b, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	must(err)
	archive := tar.NewWriter(zipped)
	for _, path := range slices.Sorted(maps.Keys(p.Files)) {
		mode := cmp.Or(p.mode[path], 0o644)
		if strings.HasPrefix(path, "bin/") {
			mode = 0o755
		}
		h := &tar.Header{Name: path, Mode: int64(mode), Size: int64(len(p.Files[path])), ModTime: time.Unix(1e9, 0)}
		if at, ok := p.times[path]; ok {
			h.ModTime = at
		}
		must(archive.WriteHeader(h))
		_, err := archive.Write([]byte(p.Files[path]))
		must(err)
	}
	must(errors.Join(archive.Close(), zipped.Close()))
	return b.Bytes()
}

func encoded(v any) string {
	b, err := json.Marshal(v)
	must(err)
	return string(b)
}

// must is for what can't fail on data that tests make.
func must(err error) {
	if err != nil {
		panic(err)
	}
}

// left are the parts of the standard library that no test needs.
var left = []string{"test", "idlelib", "tkinter", "ensurepip", "lib2to3", "pydoc_data", "unittest", "distutils", "turtledemo", "dist-packages", "site-packages", "EXTERNALLY-MANAGED",
	"sqlite3", "curses", "dbm", "wsgiref", "venv"}

// codecs are those that are kept: there are a hundred more.
var codecs = []string{"__init__", "aliases", "ascii", "cp437", "idna", "latin_1", "punycode", "unicode_escape", "utf_8", "utf_8_sig"}

// unneeded tells whether a file of the standard library is left out.
func unneeded(path string) bool {
	name := filepath.Base(path)
	if slices.Contains(left, name) || strings.HasPrefix(name, "config-") {
		return true
	}
	module, _, ends := strings.Cut(name, ".")
	return ends && strings.Contains(path, "/encodings/") && !slices.Contains(codecs, module)
}

// Interpreter makes a package of this machine's Python, with the program and what pip
// and the tests need of the standard library. It uses the host's libraries of C.
func Interpreter(t testing.TB) Package {
	t.Helper()
	program, err := filepath.EvalSymlinks("/usr/bin/python3")
	suitetest.Require(t, "Python", err)
	name := filepath.Base(program) // such as python3.11
	content, err := os.ReadFile(program)
	if err != nil {
		t.Fatal(err)
	}
	p := Package{Name: "python", Version: strings.TrimPrefix(name, "python") + ".0", Binary: true, Files: map[string]string{"bin/python": string(content),
		// The program of Debian looks for packages in another place.
		"lib/python3/dist-packages/conda.pth": "../../" + name + "/site-packages\n"}, times: map[string]time.Time{}}
	lib := filepath.Join(filepath.Dir(filepath.Dir(program)), "lib", name)
	err = filepath.WalkDir(lib, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case unneeded(path):
			if d.IsDir() {
				return fs.SkipDir
			}
			return nil
		case !d.Type().IsRegular():
			return nil
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		b, err := os.ReadFile(path)
		at := "lib/" + name + strings.TrimPrefix(path, lib)
		p.Files[at], p.times[at] = string(b), info.ModTime() // byte code beside it names the time
		if d.Name() == "sysconfig.py" {
			p.Files[at] = strings.ReplaceAll(string(b), "'posix_local'\n", "'posix_prefix'\n")
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

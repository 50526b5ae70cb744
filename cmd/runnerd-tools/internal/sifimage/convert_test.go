package sifimage

import (
	"archive/tar"
	"bufio"
	"bytes"
	_ "embed"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/cmd/runnerd-tools/internal/squashfs"
	"skerry.internal/internal/format/sif"
)

//go:embed testdata/plain.sqsh
var plain []byte

func replaced(old, with string) []byte { return bytes.Replace(plain, []byte(old), []byte(with), 1) }

func withScript(script string) []byte {
	const size = 400
	return replaced(strings.Repeat("#", size), script+strings.Repeat("\n", size-len(script)))
}

// inSIF wraps plain. Each descriptor points to it.
func inSIF(descriptors ...descriptor) []byte {
	h := header{Descriptors: int64(len(descriptors)), Offset: int64(binary.Size(header{}))}
	for i := range descriptors {
		d := &descriptors[i]
		d.Used, d.ID, d.Offset, d.Size = true, uint32(i+1), h.Offset+int64(binary.Size(descriptors)), int64(len(plain))
	}
	file, _ := binary.Append(nil, binary.LittleEndian, h)
	file, _ = binary.Append(file, binary.LittleEndian, descriptors)
	copy(file[32:], "SIF_MAGIC")
	return append(file, plain...)
}

var primary = descriptor{Type: typePartition, FileSystem: fsSquashfs, Role: rolePrimary, Architecture: [2]byte{'0', '2'}}

func section(file []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(file), 0, int64(len(file)))
}

func configOf(t *testing.T, file []byte) (image ocispec.Image) {
	t.Helper()
	var out bytes.Buffer
	if err := convert(t.Context(), section(file), &out); err != nil {
		t.Fatal(err)
	}
	if err := json.NewDecoder(&out).Decode(&image); err != nil {
		t.Fatal(err)
	}
	return image
}

func TestArchitecture(t *testing.T) {
	for _, c := range []struct {
		want string
		file []byte
	}{{"arm64", plain}, {"arm64", append([]byte(sif.LaunchLine), plain...)}, {"amd64", inSIF(primary)}, {"", replaced("ELF", "elf")}} {
		if got := configOf(t, c.file).Architecture; got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
	}
}

func TestEnrootsVariablesAndCommand(t *testing.T) {
	c := configOf(t, replaced(".singularity.d", ".xingularity.d")).Config
	if !slices.Equal(c.Env, []string{"PLAIN=a b", "QUOTED=/bin"}) || !slices.Equal(c.Entrypoint, []string{"/bin/sh", "/etc/rc"}) {
		t.Errorf("%+v", c)
	}
}

func TestVariables(t *testing.T) {
	const path, late = "PATH=" + defaultPath, "BASH_ENV=" + sif.LateScript
	for script, want := range map[string][]string{
		"":                                {path},
		`export A="${B:-x}" HOME=/h; C=1`: {"A=x", "HOME=/h", path},
		`[ -e /bin/sh ] && [ ! -e /usr ] && export A=$(echo /f*)`: {"A=/file1 /file2", path},
		`read -r A </dir1/../file1; export A`:                     {"A=1", path},
		`export A=$HOME/a B=1 PATH=$HOME/bin:/x`:                  {"B=1", late, "PATH=/x"},
		`export A=$(nproc) B=1`:                                   {"B=1", late, path},
		`export A=$PWD B=$UID`:                                    {late, path},
		`. /missing 2>/dev/null`:                                  {late, path},
		`if [ -e /dev/davinci0 ]; then export A=1; fi`:            {late, path},
		`if [ "$(umask)" = 0077 ]; then export A=1; fi`:           {late, path},
		`if command -v missing >/dev/null; then export A=1; fi`:   {late, path},
		`if [ -f ~/.profile ]; then export A=1; fi`:               {late, path},
		`export A=1; exit`:                                        {"A=1", late, path},
		`export A='`:                                              {late, path},
	} {
		if got := configOf(t, withScript(script)).Config.Env; !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
}

// looped makes the root's first entry the root itself.
func looped() []byte {
	file := bytes.Clone(plain)
	const rootOffset, entryHeader = 32, 8
	copy(file[bytes.Index(file, []byte(".singularity.d"))-entryHeader:], file[rootOffset:rootOffset+2])
	return file
}

func TestRefusals(t *testing.T) {
	with := func(fileSystem, role int32) descriptor {
		return descriptor{Type: typePartition, FileSystem: fileSystem, Role: role}
	}
	const ext3 = 2
	for _, c := range []struct {
		want string
		file []byte
	}{
		{"encrypted", inSIF(with(fsLUKS, rolePrimary))},
		{"encrypted", inSIF(with(fsGocryptfs, rolePrimary))},
		{"not squashfs", inSIF(with(ext3, rolePrimary))},
		{"apptainer sif del 2", inSIF(primary, with(ext3, roleOverlay))},
		{"OCI-SIF", inSIF(descriptor{Type: typeOCIIndex})},
		{"no root file system", inSIF()},
		{"end is missing", inSIF(primary)[:200]},
		{"end is missing", inSIF(primary)[:2000]},
		{"has only 3000 of", plain[:3000]},
		{"not squashfs 4", append([]byte(sif.LaunchLine), make([]byte, 2000)...)},
		{`"file1" is invalid, repeated`, replaced("file2", "file1")},
		{`"x/../" is invalid`, replaced("file2", "x/../")},
		{"several parents", looped()},
	} {
		err := convert(t.Context(), section(c.file), io.Discard)
		if refusal, ok := errors.AsType[*sif.Refusal](err); !ok || !strings.Contains(refusal.Error(), c.want) {
			t.Errorf("got %v, want a refusal with %q", err, c.want)
		}
	}
}

// limitedWriter stops a file whose content is far larger than itself, as the runner does.
type limitedWriter struct{ bytes.Buffer }

var errFull = errors.New("full")

func (w *limitedWriter) Write(p []byte) (int, error) {
	if w.Len() > 1<<20 {
		return 0, errFull
	}
	return w.Buffer.Write(p)
}

// FuzzFiles checks that a file is refused, or gives an archive whose paths stay inside it.
func FuzzFiles(f *testing.F) {
	f.Add(plain)
	f.Add(inSIF(primary))
	f.Add(looped())
	f.Fuzz(func(t *testing.T, file []byte) {
		var out limitedWriter
		err := archiveOf(file, &out)
		if _, refused := errors.AsType[*sif.Refusal](err); err != nil && !refused && !errors.Is(err, errFull) {
			t.Fatal(err)
		}
		r := tar.NewReader(bufio.NewReader(&out))
		for h, err := r.Next(); err == nil; h, err = r.Next() {
			if strings.HasPrefix(h.Name, "/") || slices.Contains(strings.Split(h.Name, "/"), "..") {
				t.Fatal(h.Name)
			}
		}
	})
}

func archiveOf(file []byte, out io.Writer) error {
	p, err := findPartition(section(file))
	if err != nil {
		return err
	}
	files, err := squashfs.Open(p.content)
	if err != nil {
		return err
	}
	architectureOfShell(files)
	return files.Archive(tar.NewWriter(out))
}

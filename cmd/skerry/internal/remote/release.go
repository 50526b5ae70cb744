package remote

import (
	"archive/tar"
	"bufio"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"
)

var programs = []string{"skerry", "skerry-dev", "coordinator", "runnerd", "runnerd-shim", "runnerd-tools"}

// lastEntry shows that the copy is complete.
const lastEntry = "complete"

// ErrNoRelease means that this machine has no programs for a host.
var ErrNoRelease = errors.New("no programs for that host")

// Release is a release archive, or a directory with the programs.
type Release struct {
	path, arch string
	isDir      bool
	// id changes with the files.
	id string
}

// FindRelease returns the given archive. Without one, it looks for the programs in bin,
// and then for the newest archive there or in the source tree's dist.
func FindRelease(archive, bin, arch string) (Release, error) {
	if archive != "" {
		return describe(Release{path: archive, arch: arch})
	}
	if r, err := describe(Release{path: bin, arch: arch, isDir: true}); err == nil && r.each(r.checkProgram) == nil {
		return r, nil
	}
	pattern := "skerry-*-linux-" + arch + ".tar.gz"
	var newest time.Time
	for _, dir := range []string{bin, filepath.Join(bin, "..", "dist")} {
		names, _ := fs.Glob(os.DirFS(dir), pattern) // the pattern is valid
		for _, name := range names {
			if info, err := os.Stat(filepath.Join(dir, name)); err == nil && info.ModTime().After(newest) {
				archive, newest = filepath.Join(dir, name), info.ModTime()
			}
		}
	}
	if archive == "" {
		return Release{}, fmt.Errorf("%w; add --archive with the release's %s, which make packages builds", ErrNoRelease, pattern)
	}
	return describe(Release{path: archive, arch: arch})
}

func describe(r Release) (Release, error) {
	names, sum := []string{""}, sha256.New()
	if r.isDir {
		names = programs
	}
	for _, name := range names {
		info, err := os.Stat(filepath.Join(r.path, name))
		if err != nil {
			return r, fmt.Errorf("--archive: %w", err)
		}
		fmt.Fprintln(sum, info.Name(), info.Size(), info.ModTime().UnixNano())
	}
	r.id = fmt.Sprintf("%s-%.6x", r.arch, sum.Sum(nil))
	return r, nil
}

type visitor func(name string, size int64, content *bufio.Reader) error

// each visits all programs, or fails.
func (r Release) each(visit visitor) error {
	if !r.isDir {
		return r.eachInArchive(visit)
	}
	for _, name := range programs {
		f, err := os.Open(filepath.Join(r.path, name))
		if err != nil {
			return err
		}
		info, err := f.Stat()
		if err == nil {
			err = visit(name, info.Size(), bufio.NewReader(f))
		}
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}

func (r Release) eachInArchive(visit visitor) error {
	f, err := os.Open(r.path)
	if err != nil {
		return err
	}
	defer f.Close()
	var plain io.Reader
	if plain, err = gzip.NewReader(f); err != nil { // a browser may have unpacked it
		plain = io.NewSectionReader(f, 0, 1<<62)
	}
	missing := slices.Clone(programs)
	for entries := tar.NewReader(plain); len(missing) > 0; {
		h, err := entries.Next()
		if errors.Is(err, io.EOF) {
			return fmt.Errorf("it has no bin/%s", missing[0])
		} else if err != nil {
			return err
		}
		if i := slices.Index(missing, path.Base(h.Name)); i >= 0 && h.Typeflag == tar.TypeReg && path.Base(path.Dir(h.Name)) == "bin" {
			if err := visit(missing[i], h.Size, bufio.NewReader(entries)); err != nil {
				return err
			}
			missing = slices.Delete(missing, i, i+1)
		}
	}
	_, err = io.Copy(io.Discard, plain) // verifies the checksum
	return err
}

// machines has the field e_machine of ELF headers.
var machines = map[string]string{"amd64": "\x3e\x00", "arm64": "\xb7\x00"}

func (r Release) checkProgram(name string, _ int64, content *bufio.Reader) error {
	if head, _ := content.Peek(20); len(head) < 20 || string(head[:4]) != "\x7fELF" || string(head[18:]) != machines[r.arch] {
		return fmt.Errorf("its %s is not a program for linux-%s", name, r.arch)
	}
	return nil
}

// pack writes a compressed tar file with only the programs.
func (r Release) pack(w io.Writer) error {
	zipped, _ := gzip.NewWriterLevel(w, gzip.BestSpeed) // the level is valid
	out := tar.NewWriter(zipped)
	written := time.Now().Add(-24 * time.Hour) // tar warns of times in the host's future
	err := r.each(func(name string, size int64, content *bufio.Reader) error {
		if err := cmp.Or(r.checkProgram(name, size, content), out.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o755, ModTime: written})); err != nil {
			return err
		}
		_, err := io.Copy(out, content)
		return err
	})
	if err != nil {
		return fmt.Errorf("%s: %w; give --archive with the release's skerry-*-linux-%s.tar.gz", r.path, err, r.arch)
	}
	return cmp.Or(out.WriteHeader(&tar.Header{Name: lastEntry, Mode: 0o600, ModTime: written}), out.Close(), zipped.Close())
}

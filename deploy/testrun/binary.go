package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Debug information takes a third of the link time.
var linkFlags = []string{"-trimpath", "-buildvcs=false", "-ldflags=-s -w"}

// binary is the test program of a package.
type binary struct {
	importPath, file string
	// cached is the binary's place in the cache that all clones share, or empty.
	cached    string
	test2json string
}

func goCommand(args ...string) *exec.Cmd {
	cmd := exec.Command("go", args...)
	// As in deploy/scripts/go-build.sh. The caller's values take precedence.
	cmd.Env = append([]string{"GOGC=400", "GOMEMLIMIT=2GiB"}, os.Environ()...)
	if slices.Contains(args, "-race") {
		cmd.Env = append(cmd.Env, "CGO_ENABLED=1")
	}
	cmd.Stderr = os.Stderr
	return cmd
}

// buildFlags has the tag of make build. Without it, all that imports gRPC would be compiled again.
func (o options) buildFlags(race bool) []string {
	flags := []string{"-tags=grpcnotrace," + o.tags}
	if race {
		flags = append(flags, "-race")
	}
	if o.overlay != "" {
		flags = append(flags, "-overlay="+o.overlay)
	}
	return flags
}

// variant names the directory of the binaries. Targets with the same build flags share it.
func (o options) variant(race bool) string {
	name := cmp.Or(o.tags, "default")
	if race {
		name += "-race"
	}
	if o.overlay != "" {
		name += "-coverage"
	}
	return name
}

// locate returns the binary of each package that has tests. go test names a binary after its package, so namesakes
// need separate directories. These are numbered across the module, so that every selection reuses the same files.
func (o options) locate(race bool) (map[string]binary, error) {
	const format = "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}"
	list, err := goCommand(slices.Concat([]string{"list", "-find", "-f", format}, o.buildFlags(race), []string{"./..."})...).Output()
	if err != nil {
		return nil, fmt.Errorf("list packages: %w", err)
	}
	out, err := filepath.Abs(o.out)
	if err != nil {
		return nil, err
	}
	binaries := map[string]binary{}
	namesakes := map[string]int{}
	for importPath := range strings.FieldsSeq(string(list)) {
		name := path.Base(importPath) + ".test"
		file := filepath.Join(o.variant(race), strconv.Itoa(namesakes[name]), name)
		namesakes[name]++
		b := binary{importPath: importPath, file: filepath.Join(out, file), test2json: filepath.Join(out, "test2json")}
		if o.cache != "" && o.overlay == "" {
			b.cached = filepath.Join(o.cache, file)
		}
		binaries[importPath] = b
	}
	return binaries, nil
}

// build links the binaries that are out of date. The jobs must agree on the race detector.
// go test compares the build ID of an existing binary, so a stale one from the cache is never used.
func (o options) build(jobs []*job) error {
	if len(jobs) == 0 {
		return nil
	}
	race := jobs[0].race
	located, err := o.locate(race)
	if err != nil {
		return err
	}
	var binaries []binary
	for _, j := range jobs {
		j.binary = located[j.pkg().ImportPath]
		if !slices.Contains(binaries, j.binary) {
			binaries = append(binaries, j.binary)
		}
	}
	// A cache that is missing, full or read-only only costs time.
	for _, b := range binaries {
		if _, err := os.Stat(b.file); err != nil && b.cached != "" {
			_ = share(b.cached, b.file)
		}
	}
	if err := withProgress(binaries, func() error { return o.link(race, binaries) }); err != nil {
		return err
	}
	for _, b := range binaries {
		if b.cached != "" {
			_ = share(b.file, b.cached)
		}
	}
	return nil
}

func (o options) link(race bool, binaries []binary) error {
	// go tool would compile the standard library again, without -trimpath.
	if err := goCommand(slices.Concat([]string{"build", "-o", binaries[0].test2json}, linkFlags, []string{"cmd/test2json"})...).Run(); err != nil {
		return fmt.Errorf("build test2json: %w", err)
	}
	groups := map[string][]string{}
	for _, b := range binaries {
		dir := filepath.Dir(b.file)
		groups[dir] = append(groups[dir], b.importPath)
	}
	for _, dir := range slices.Sorted(maps.Keys(groups)) {
		args := []string{"test", "-c", "-vet=off", "-o", dir + "/"} // make lint vets
		if err := goCommand(slices.Concat(args, linkFlags, o.buildFlags(race), groups[dir])...).Run(); err != nil {
			return fmt.Errorf("build tests: %w", err)
		}
	}
	return nil
}

// share replaces a file with a hard link, atomically. The go command replaces a binary instead of
// writing to it, so one clone cannot change another's. Across file systems, share makes a copy.
func share(from, to string) error {
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(filepath.Dir(to), "new-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	temporary := filepath.Join(dir, "file")
	if os.Link(from, temporary) != nil {
		if err := copyFile(from, temporary); err != nil {
			return err
		}
	}
	return os.Rename(temporary, to)
}

func copyFile(from, to string) error {
	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(target, source)
	return errors.Join(err, target.Close())
}

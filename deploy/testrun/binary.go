package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// binary is the test program of a package.
type binary struct {
	importPath, dir, file string
	test2json             string
	results               string // file for the events of a run
}

func goCommand(args ...string) *exec.Cmd {
	cmd := exec.Command("go", args...)
	// As in deploy/scripts/go-build.sh. The caller's values take precedence.
	cmd.Env = append([]string{"GOGC=400", "GOMEMLIMIT=2GiB"}, os.Environ()...)
	cmd.Stderr = os.Stderr
	return cmd
}

// listTested returns the packages that have tests, in the order of the patterns.
func listTested(flags, patterns []string) (all []binary, err error) {
	const format = "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}} {{.Dir}}{{end}}"
	list, err := goCommand(slices.Concat([]string{"list", "-find", "-f", format}, flags, patterns)...).Output()
	if err != nil {
		return nil, fmt.Errorf("list packages: %w", err)
	}
	for line := range strings.Lines(string(list)) {
		importPath, dir, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		all = append(all, binary{importPath: importPath, dir: dir})
	}
	return all, nil
}

// locate chooses the files. go test names a binary after its package, so namesakes need separate
// directories. These are numbered across the module, so that every selection reuses the same files.
func locate(out string, flags, patterns []string) ([]binary, error) {
	module, err := listTested(flags, append([]string{"./..."}, patterns...))
	if err != nil {
		return nil, err
	}
	files := map[string]string{}
	namesakes := map[string]int{}
	for _, b := range module {
		name := path.Base(b.importPath) + ".test"
		files[b.importPath] = filepath.Join(out, strconv.Itoa(namesakes[name]), name)
		namesakes[name]++
	}
	chosen, err := listTested(flags, patterns)
	for i := range chosen {
		b := &chosen[i]
		b.file = files[b.importPath]
		b.results = b.file + ".json"
		b.test2json = filepath.Join(out, "test2json")
	}
	return chosen, err
}

// build links the binaries that are out of date.
func build(out string, flags, patterns []string) ([]binary, error) {
	all, err := locate(out, flags, patterns)
	if err != nil {
		return nil, err
	}
	return all, withProgress(all, func() error { return link(out, flags, all) })
}

func link(out string, flags []string, binaries []binary) error {
	// Debug information takes a third of the link time.
	common := []string{"-trimpath", "-buildvcs=false", "-ldflags=-s -w"}
	// go tool would compile the standard library again, without -trimpath.
	if err := goCommand(slices.Concat([]string{"build", "-o", out + "/"}, common, []string{"cmd/test2json"})...).Run(); err != nil {
		return fmt.Errorf("build test2json: %w", err)
	}
	groups := map[string][]string{}
	for _, b := range binaries {
		dir := filepath.Dir(b.file)
		groups[dir] = append(groups[dir], b.importPath)
	}
	for _, dir := range slices.Sorted(maps.Keys(groups)) {
		args := []string{"test", "-c", "-vet=off", "-o", dir + "/"} // make lint vets
		if err := goCommand(slices.Concat(args, common, flags, groups[dir])...).Run(); err != nil {
			return fmt.Errorf("build tests: %w", err)
		}
	}
	return nil
}

// run saves the events beside the binary, in the format of go test -json.
func (b binary) run(wrapper string, args []string) *result {
	argv := slices.Concat([]string{"-t", "-p", b.importPath, wrapper, b.file}, args)
	cmd := exec.Command(b.test2json, slices.DeleteFunc(argv, func(arg string) bool { return arg == "" })...)
	cmd.Dir = b.dir
	cmd.Stderr = os.Stderr
	began := time.Now()
	events, err := cmd.Output()
	r := parse(strings.TrimPrefix(b.importPath, "skerry.internal/"), events)
	r.err, r.wall = errors.Join(r.err, err, os.WriteFile(b.results, events, 0o644)), time.Since(began)
	if state := cmd.ProcessState; state != nil {
		r.cpu = state.UserTime() + state.SystemTime()
	}
	return r
}

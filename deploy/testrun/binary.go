package main

import (
	"errors"
	"fmt"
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
}

func goCommand(args ...string) *exec.Cmd {
	cmd := exec.Command("go", args...)
	cmd.Stderr = os.Stderr
	return cmd
}

// build links the binaries that are out of date.
func build(out string, flags, patterns []string) (all []binary, err error) {
	const format = "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}} {{.Dir}}{{end}}"
	list, err := goCommand(slices.Concat([]string{"list", "-find", "-f", format}, flags, patterns)...).Output()
	if err != nil {
		return nil, fmt.Errorf("list packages: %w", err)
	}
	// Starting it through go tool would cost more than most packages' tests.
	test2json, err := goCommand("tool", "-n", "test2json").Output()
	if err != nil {
		return nil, fmt.Errorf("find test2json: %w", err)
	}
	// go test names a binary after its package, so namesakes need separate directories.
	var groups [][]string
	namesakes := map[string]int{}
	for line := range strings.Lines(string(list)) {
		importPath, dir, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		name := path.Base(importPath) + ".test"
		group := namesakes[name]
		if namesakes[name]++; group == len(groups) {
			groups = append(groups, nil)
		}
		groups[group] = append(groups[group], importPath)
		all = append(all, binary{importPath, dir, filepath.Join(out, strconv.Itoa(group), name), strings.TrimSpace(string(test2json))})
	}
	for i, group := range groups {
		// Debug information takes a third of the link time; make lint vets.
		args := []string{"test", "-c", "-vet=off", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-o", filepath.Join(out, strconv.Itoa(i)) + "/"}
		if err := goCommand(slices.Concat(args, flags, group)...).Run(); err != nil {
			return nil, fmt.Errorf("build tests: %w", err)
		}
	}
	return all, nil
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
	r.err, r.wall = errors.Join(r.err, err, os.WriteFile(b.file+".json", events, 0o644)), time.Since(began)
	if state := cmd.ProcessState; state != nil {
		r.cpu = state.UserTime() + state.SystemTime()
	}
	return r
}

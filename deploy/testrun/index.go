package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// goPackage is an entry of go list, with its parsed source.
type goPackage struct {
	ImportPath, Dir                                    string
	Module                                             struct{ Dir string }
	GoFiles, TestGoFiles, XTestGoFiles, IgnoredGoFiles []string

	path  string // relative to the module
	files []*sourceFile
	tests []*testCase
	// tagged has the tests that a go:build line excludes.
	tagged []*definition
}

// testCase is a test that the build tags include.
type testCase struct {
	*definition
	declaration
	pkg *goPackage
}

// index lists packages and their tests without compiling them.
func index(flags, patterns []string) ([]*goPackage, error) {
	const fields = "-json=ImportPath,Dir,Module,GoFiles,TestGoFiles,XTestGoFiles,IgnoredGoFiles"
	list, err := goCommand(slices.Concat([]string{"list", "-find", fields}, flags, patterns)...).Output()
	if err != nil {
		return nil, fmt.Errorf("list packages: %w", err)
	}
	var all []*goPackage
	for decoder := json.NewDecoder(bytes.NewReader(list)); decoder.More(); {
		p := new(goPackage)
		if err := decoder.Decode(p); err != nil {
			return nil, fmt.Errorf("list packages: %w", err)
		}
		if err := p.read(); err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}

func (p *goPackage) read() error {
	p.path = path.Join(".", strings.TrimPrefix(p.Dir, p.Module.Dir))
	for _, name := range slices.Concat(p.GoFiles, p.TestGoFiles, p.XTestGoFiles, p.IgnoredGoFiles) {
		text, err := os.ReadFile(filepath.Join(p.Dir, name))
		if err != nil {
			return err
		}
		f, err := parseSource(path.Join(p.path, name), text)
		if err != nil {
			return err
		}
		p.files = append(p.files, f)
	}
	return p.findTests()
}

func (p *goPackage) findTests() error {
	var main declaration
	for _, d := range p.definitions() {
		excluded := slices.Contains(p.IgnoredGoFiles, path.Base(d.file.path))
		switch {
		case d.name == "TestMain" && !excluded:
			main = d.declared
		case d.isTest() && !excluded:
			p.tests = append(p.tests, &testCase{definition: d, pkg: p})
		case d.isTest() && d.file.constraint != "":
			p.tagged = append(p.tagged, d)
		}
	}
	for _, t := range p.tests {
		var err error
		if t.declaration, err = t.declared.under(main); err != nil {
			return fmt.Errorf("%s: %s: %w", t.file.path, t.name, err)
		}
	}
	return nil
}

func (p *goPackage) definitions() (all []*definition) {
	for _, f := range p.files {
		all = append(all, f.definitions...)
	}
	return all
}

// testsOf returns the tests of the packages that meet a condition.
func testsOf(packages []*goPackage, wanted func(*testCase) bool) (tests []*testCase) {
	for _, p := range packages {
		for _, t := range p.tests {
			if wanted(t) {
				tests = append(tests, t)
			}
		}
	}
	return tests
}

func isSlow(t *testCase) bool { return t.slow }

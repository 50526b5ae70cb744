package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// goPackage is an entry of go list, with the tests that its source declares.
type goPackage struct {
	ImportPath, Dir                           string
	Module                                    struct{ Dir string }
	Deps, TestImports, XTestImports           []string
	TestGoFiles, XTestGoFiles, IgnoredGoFiles []string

	path  string // relative to the module
	files []testFile
}

type testFile struct {
	path string
	// constraint is set if a go:build line excludes the file.
	constraint string
	tests      []string
	literals   []string
}

var (
	testFunction = regexp.MustCompile(`^(Test|Fuzz|Example)($|[^a-z])`)
	buildLine    = regexp.MustCompile(`^//go:build (.*)`)
)

// index lists packages and their tests without compiling them.
func index(flags, patterns []string) ([]*goPackage, error) {
	const fields = "-json=ImportPath,Dir,Module,Deps,TestImports,XTestImports,TestGoFiles,XTestGoFiles,IgnoredGoFiles"
	list, err := goCommand(slices.Concat([]string{"list", fields}, flags, patterns)...).Output()
	if err != nil {
		return nil, fmt.Errorf("list packages: %w", err)
	}
	var all []*goPackage
	for decoder := json.NewDecoder(bytes.NewReader(list)); decoder.More(); {
		p := new(goPackage)
		if err := decoder.Decode(p); err != nil {
			return nil, fmt.Errorf("list packages: %w", err)
		}
		p.path = path.Join(".", strings.TrimPrefix(p.Dir, p.Module.Dir))
		for _, name := range slices.Concat(p.TestGoFiles, p.XTestGoFiles, p.IgnoredGoFiles) {
			if !strings.HasSuffix(name, "_test.go") {
				continue
			}
			if err := p.read(name); err != nil {
				return nil, err
			}
		}
		all = append(all, p)
	}
	return all, nil
}

func (p *goPackage) read(name string) error {
	source, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	f := testFile{path: path.Join(p.path, name)}
	if slices.Contains(p.IgnoredGoFiles, name) {
		f.constraint = constraintOf(source)
		if f.constraint == "" { // its name is that of another platform
			return nil
		}
	}
	for node := range ast.Preorder(source) {
		switch node := node.(type) {
		case *ast.FuncDecl:
			if name := node.Name.Name; node.Recv == nil && name != "TestMain" && testFunction.MatchString(name) {
				f.tests = append(f.tests, name)
			}
		case *ast.BasicLit:
			if text, err := strconv.Unquote(node.Value); err == nil {
				f.literals = append(f.literals, text)
			}
		}
	}
	p.files = append(p.files, f)
	return nil
}

// tests returns the tests that the build tags include.
func (p *goPackage) tests() (names []string) {
	for _, f := range p.files {
		if f.constraint == "" {
			names = append(names, f.tests...)
		}
	}
	return names
}

func constraintOf(source *ast.File) string {
	for _, group := range source.Comments {
		if match := buildLine.FindStringSubmatch(group.List[0].Text); match != nil {
			return match[1]
		}
	}
	return ""
}

// mentions reports whether the test file names a file, or a directory of data that contains it.
func (f testFile) mentions(file string) bool {
	return slices.ContainsFunc(f.literals, func(literal string) bool {
		if file == "docs/reference/"+literal || file == literal && strings.Contains(literal, "/") {
			return true
		}
		target := path.Join(path.Dir(f.path), literal)
		isDirectory := strings.Trim(literal, "./") != "" && strings.HasPrefix(file, target+"/")
		return file == target || isDirectory
	})
}

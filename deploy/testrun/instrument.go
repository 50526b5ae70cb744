package main

import (
	"bytes"
	"errors"
	"fmt"
	"go/ast"
	"os"
	"path"
	"slices"
	"strings"

	"skerry.internal/internal/testkit/tooltest"
)

// go build -cover writes its counters when a program exits, but the tests end their daemons
// with SIGKILL. Here each function marks its own byte in a file that all programs map.
const (
	hitsFile    = tooltest.Dir + "/hits"
	hitsSize    = 1 << 17
	hitsPackage = "internal/testkit/hits"
)

// A program in a sandbox cannot open hitsFile, so its marks stay in its own memory.
const hitsSource = `package hits

import "syscall"

var Marks = open()

func open() *[%[2]d]byte {
	if fd, err := syscall.Open(%[1]q, syscall.O_RDWR|syscall.O_CLOEXEC, 0); err == nil {
		defer syscall.Close(fd)
		if shared, err := syscall.Mmap(fd, 0, %[2]d, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED); err == nil {
			return (*[%[2]d]byte)(shared)
		}
	}
	return new([%[2]d]byte)
}
`

func createHits() error {
	return errors.Join(os.WriteFile(hitsFile, make([]byte, hitsSize), 0o666), os.Chmod(hitsFile, 0o666))
}

// instrumentation is a copy of the module's source in which each function sets a mark.
type instrumentation struct {
	// overlay is the file for go build -overlay.
	overlay string
	// functions has the function's id for each mark.
	functions []string
}

// instrument writes the copy to dir.
func instrument(all []*goPackage, dir string) (*instrumentation, error) {
	in := &instrumentation{}
	root := all[0].Module.Dir
	module := strings.TrimSuffix(all[0].ImportPath, "/"+all[0].path)
	sources := map[string][]byte{hitsPackage + "/hits.go": fmt.Appendf(nil, hitsSource, hitsFile, hitsSize)}
	// Test code gets the last marks, so that a change to it does not recompile the programs.
	for _, testCode := range []bool{false, true} {
		for _, p := range all {
			// A change to a package of messages would recompile the generated RPC code, which takes minutes.
			if slices.ContainsFunc(p.files, func(f *sourceFile) bool { return f.generated }) {
				continue
			}
			for _, f := range p.files {
				if isTestCode(f.path) == testCode {
					sources[f.path] = in.rewrite(f, path.Join(module, hitsPackage))
				}
			}
		}
	}
	if len(in.functions) > hitsSize {
		return nil, fmt.Errorf("the module has %d functions; raise hitsSize in deploy/testrun", len(in.functions))
	}
	var err error
	in.overlay, err = writeOverlay(dir, root, sources)
	return in, err
}

// rewrite keeps the line numbers.
func (in *instrumentation) rewrite(f *sourceFile, hitsImport string) []byte {
	var out bytes.Buffer
	out.Write(f.text[:f.afterPackage])
	fmt.Fprintf(&out, "; import _hits %q", hitsImport)
	copied := f.afterPackage
	for _, d := range f.definitions {
		function := d.function()
		if function == nil || function.Body == nil || hasCompilerDirective(function) {
			continue
		}
		body := offset(function.Body.Lbrace) + 1
		out.Write(f.text[copied:body])
		copied = body
		fmt.Fprintf(&out, "if _hits.Marks[%d] == 0 { _hits.Marks[%[1]d] = 1 };", len(in.functions))
		in.functions = append(in.functions, d.id())
	}
	if copied == f.afterPackage {
		return f.text
	}
	out.Write(f.text[copied:])
	return out.Bytes()
}

// hasCompilerDirective is true for a function such as one that runs between fork and exec.
func hasCompilerDirective(function *ast.FuncDecl) bool {
	return function.Doc != nil && slices.ContainsFunc(function.Doc.List, func(c *ast.Comment) bool { return strings.HasPrefix(c.Text, "//go:") })
}

// executed returns the functions whose marks are set in a copy of hitsFile.
func (in *instrumentation) executed(file string) (functions []string, err error) {
	marks, err := os.ReadFile(file)
	for i, mark := range marks {
		if mark != 0 {
			functions = append(functions, in.functions[i])
		}
	}
	return functions, err
}

// isTestCode is true for a file that is not part of a program that users run.
func isTestCode(file string) bool {
	dir := path.Dir(file)
	inFixture := strings.HasSuffix(dir, "test") || strings.Contains(file, "/testdata/") || strings.HasPrefix(file, "internal/testkit/")
	return strings.HasSuffix(file, "_test.go") || inFixture || strings.HasPrefix(file, "e2e/") || dir == "deploy/testrun"
}

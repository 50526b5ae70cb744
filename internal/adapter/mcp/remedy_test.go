package mcp

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"skerry.internal/internal/testkit/docstest"
)

func TestInToolTerms(t *testing.T) {
	for text, want := range map[string]string{
		"see skerry env list and skerry env history":              "see environment_list and environment_history",
		"fix the cause, then run: skerry workspace repair":        "fix the cause, then ask an admin to repair the workspace",
		"ask for less; skerry doctor shows how to raise the tier": "ask for less; ask an admin to check the runners",
		"History is a directory":                                  "History is a directory",
		"lower options.timeoutS or waitMs":                        "lower timeout_s or wait_ms",
		"no src/ReadFile.go, History.md or options.py":            "no src/ReadFile.go, History.md or options.py",
	} {
		if got := inToolTerms(text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// Run with -v to read every translation.
func TestRemediesNameNoCommandOrRPC(t *testing.T) {
	names := []string{`skerry [a-z]+`, `runnerd (cas|doctor)`}
	protoregistry.GlobalFiles.RangeFilesByPackage("skerry.v1", func(f protoreflect.FileDescriptor) bool {
		for i := range f.Services().Len() {
			methods := f.Services().Get(i).Methods()
			for j := range methods.Len() {
				names = append(names, string(methods.Get(j).Name()))
			}
		}
		return true
	})
	mention, found := regexp.MustCompile(`\b(`+strings.Join(names, "|")+`)\b`), 0
	// Signature prefixes, configuration help, the local admin socket and runnerd doctor never reach a tool.
	exempt := regexp.MustCompile(`skerry peer grant|skerry dev|try it with skerry sh --image|yaml:"`)
	for _, dir := range []string{"coordinator", "runnerd", "envmgr", "npu", "sandbox", "cas", "proto", "internal/adapter/mcp", "internal/api/toolpolicy", "internal/filetools/textform"} {
		for text, file := range stringLiterals(t, dir) {
			if !strings.Contains(text, " ") || !mention.MatchString(text) || exempt.MatchString(text) {
				continue
			}
			found++
			got := inToolTerms(text)
			t.Log(got)
			if left := mention.FindString(got); left != "" {
				t.Errorf("%s: add %q to toolTerms: %s", file, left, text)
			}
		}
	}
	if found < 20 {
		t.Errorf("found only %d mentions", found)
	}
}

// stringLiterals maps the strings in a directory's hand-written source to their files.
func stringLiterals(t *testing.T, dir string) map[string]string {
	root, out := os.DirFS(docstest.Root(t)), map[string]string{}
	err := fs.WalkDir(root, dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || strings.HasPrefix(path, "proto/skerry/") || path == "internal/adapter/mcp/remedy.go" {
			return err
		}
		src, err := fs.ReadFile(root, path)
		var s scanner.Scanner
		s.Init(token.NewFileSet().AddFile(path, -1, len(src)), src, nil, 0)
		for _, kind, literal := s.Scan(); kind != token.EOF; _, kind, literal = s.Scan() {
			if text, err := strconv.Unquote(literal); err == nil {
				out[text] = path
			}
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return out
}

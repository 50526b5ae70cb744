package mcp

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"skerry.internal/internal/testkit/docstest"
	"skerry.internal/proto/problem"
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

// commandOrRPC matches what an agent with only tools cannot use.
func commandOrRPC() *regexp.Regexp {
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
	return regexp.MustCompile(`\b(` + strings.Join(names, "|") + `)\b`)
}

// releasedRemedies returns the texts that released daemons send without an action.
func releasedRemedies(t *testing.T) (texts []string) {
	data, err := os.ReadFile("testdata/released_remedies.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(data)) {
		text, err := strconv.Unquote(strings.TrimSpace(line))
		if err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		texts = append(texts, text)
	}
	return texts
}

// Run with -v to read every translation.
func TestRemediesNameNoCommandOrRPC(t *testing.T) {
	mention, texts := commandOrRPC(), releasedRemedies(t)
	for _, text := range texts {
		got := inToolTerms(text)
		t.Log(got)
		if left := mention.FindString(got); left != "" {
			t.Errorf("toolTerms does not translate %q in: %s", left, text)
		}
	}
	if len(texts) != 115 || len(toolTerms) > 67 {
		t.Errorf("%d texts and %d patterns; both lists are closed, so use package action", len(texts), len(toolTerms))
	}
}

func TestEveryActionIsWorded(t *testing.T) {
	source, err := os.ReadFile(filepath.Join(docstest.Root(t), actionFile))
	if err != nil {
		t.Fatal(err)
	}
	declared := regexp.MustCompile(`Name: +"(.*)",\s+Text: +"(.*)"`).FindAllStringSubmatch(string(source), -1)
	if len(declared) != len(toolWording) {
		t.Errorf("%d actions, but toolWording has %d", len(declared), len(toolWording))
	}
	mention := commandOrRPC()
	for _, match := range declared {
		name, text := match[1], match[2]
		if max(len(name), len(text)) >= 128 {
			t.Errorf("%s is too long for released Python clients", name)
		}
		sent := problem.Missing("id", "not found").Suggest("%s", problem.Action{Name: name, Text: "a text without a pattern"})
		got := describe(problem.Connect(sent), nil)
		if got.Remedy != toolWording[name] || mention.MatchString(got.Remedy) || got.Message != "not found" {
			t.Errorf("%s needs a tool in toolWording: %+v", name, got)
		}
	}
}

const actionFile = "internal/api/action/action.go"

//skerry:test norace
func TestNewRemediesNameAnAction(t *testing.T) {
	mention, released, found := commandOrRPC(), releasedRemedies(t), 0
	// Signature prefixes, configuration help, the local admin socket, runnerd doctor and a coordinator that refuses to start never reach a tool.
	exempt := regexp.MustCompile(`skerry peer grant|skerry dev|runnerd doctor --apparmor|try it with skerry sh --image|yaml:"|rejoin it\. As the cluster`)
	for _, dir := range []string{"coordinator", "runnerd", "envmgr", "npu", "sandbox", "cas", "proto", "internal/adapter/mcp", "internal/api", "internal/filetools"} {
		for text, file := range stringLiterals(t, dir) {
			if !strings.Contains(text, " ") || !mention.MatchString(text) || exempt.MatchString(text) {
				continue
			}
			found++
			if !slices.Contains(released, text) {
				t.Errorf("%s: %q is named without an action in %q. Register an action in %s, pass it to Suggest, and keep the name; "+
					"do not remove the name of the command from the remedy.", file, mention.FindString(text), text, actionFile)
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
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || strings.HasPrefix(path, "proto/skerry/") || path == actionFile || path == "internal/adapter/mcp/remedy.go" {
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

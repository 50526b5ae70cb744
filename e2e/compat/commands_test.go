package compat

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"go.yaml.in/yaml/v3"

	"skerry.internal/internal/adapter/e2b"
	"skerry.internal/internal/testkit/tooltest"
)

func TestCommands(t *testing.T) {
	t.Parallel()
	bin := currentBinaries(t)
	t.Run("flags", func(t *testing.T) {
		checkList(t, "flags", slices.Concat(flags(t, bin, "skerry"), flags(t, bin, "runnerd"), flags(t, bin, "coordinator"), shimUsage(bin)))
	})
	t.Run("config", func(t *testing.T) {
		checkList(t, "config", slices.Concat(config(t, bin, "runnerd", "testdata/runnerd.yaml"), config(t, bin, "coordinator", os.DevNull)))
	})
	t.Run("e2b", func(t *testing.T) {
		_, err := e2b.Load("testdata/e2b.yaml")
		check(t, err)
	})
	t.Run("helm", func(t *testing.T) { checkList(t, "helm", chartValues(t)) })
	t.Run("pools", func(t *testing.T) {
		output(t, exec.Command(filepath.Join(bin, "skerry"), "slurm", "script", "--config", "testdata/pools.yaml", "--dry-run"))
	})
}

var (
	commandSection = regexp.MustCompile(`(?m)^.*Commands:\n((?:  .*\n)+)`)
	flagLine       = regexp.MustCompile(`(?m)^  (?:(-\w), |    )(--[\w-]+)( \w+)?`)
)

var helpTexts sync.Map // by command; two tests read all of them

func helpOf(t *testing.T, bin string, words []string) string {
	run, _ := helpTexts.LoadOrStore(strings.Join(words, " "), sync.OnceValues(exec.Command(filepath.Join(bin, words[0]), slices.Concat(words[1:], []string{"--help"})...).Output))
	help, err := run.(func() ([]byte, error))()
	check(t, err)
	return string(help)
}

// flags lists a command, its flags with their types, and its subcommands.
func flags(t *testing.T, bin string, words ...string) []string {
	command := strings.Join(words, " ")
	help := helpOf(t, bin, words)
	found := []string{command}
	_, flagSections, _ := strings.Cut(help, "\nFlags:\n")
	for _, m := range flagLine.FindAllStringSubmatch(flagSections, -1) {
		if m[2] == "--help" {
			continue
		}
		found = append(found, command+" "+m[2]+m[3])
		if m[1] != "" {
			found = append(found, command+" "+m[1]+" = "+m[2])
		}
	}
	for _, section := range commandSection.FindAllStringSubmatch(help, -1) {
		for _, line := range lines(section[1]) {
			found = append(found, flags(t, bin, slices.Concat(words, strings.Fields(line)[:1])...)...)
		}
	}
	return found
}

// shimUsage lists the shim's subcommands. It has no flags, and prints its usage as
// an error.
func shimUsage(bin string) []string {
	usage, _ := exec.Command(filepath.Join(bin, "runnerd-shim")).CombinedOutput()
	return regexp.MustCompile(`runnerd-shim [a-z]+`).FindAllString(string(usage), -1)
}

func config(t *testing.T, bin, program, file string) []string {
	var document any
	printed := output(t, exec.Command(filepath.Join(bin, program), "--config", file, "--name", "test", "--print-config"))
	check(t, yaml.Unmarshal([]byte(printed), &document))
	return keys(program+" ", document)
}

func keys(prefix string, value any) (found []string) {
	switch value := value.(type) {
	case map[string]any:
		for key, child := range value {
			found = append(append(found, prefix+key), keys(prefix+key+".", child)...)
		}
	case []any:
		for _, child := range value {
			found = append(found, keys(prefix, child)...)
		}
	}
	return found
}

//skerry:test needs=clients
func TestPythonClient(t *testing.T) {
	t.Parallel()
	tooltest.Require(t, "clients")
	// Python imports the client's dependencies straight from their wheels.
	wheels, _ := filepath.Glob("/opt/skerry-tools/clients/wheels/*-none-any.whl")
	cmd := exec.Command("python3", "-B", "signatures.py")
	cmd.Env = append(os.Environ(), "PYTHONPATH="+repository+"/deploy/python/src:"+strings.Join(wheels, ":"))
	checkList(t, "python", lines(output(t, cmd)))
}

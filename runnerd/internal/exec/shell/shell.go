// Package shell builds the command lines of shell commands and scripts, and
// explains failures in strict mode.
package shell

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

const bom = "\uFEFF"

var shellWord = regexp.MustCompile(`(?:'[^']*'|"[^"]*"|\S)+`)

// evalClean returns a command that runs the script $0 with LF line endings and no
// BOM. The file is not changed.
func evalClean(head string) string {
	endings := "s/\r$//"
	if usesCR(head) {
		endings = "y/\r/\\n/"
	}
	return `eval "$(LC_ALL=C sed -e '1s/^` + bom + `//' -e '` + endings + `' "$0" || echo exit 126)"`
}

// Bash returns the program and options of a mode.
func Bash(strict bool) []string {
	if strict {
		return []string{"/bin/bash", "--noprofile", "--norc", "-euo", "pipefail"}
	}
	return []string{"/bin/bash", "--noprofile", "--norc"}
}

// Clean removes a command's BOM and converts its CRLF or CR line endings. If CRLF occurs
// only in quotes or here-documents, it is data and is kept.
func Clean(command string) string {
	command = strings.TrimPrefix(command, bom)
	if usesCR(command) {
		return strings.ReplaceAll(command, "\r", "\n")
	}
	if !usesCRLF(command) {
		return command
	}
	return strings.TrimSuffix(strings.ReplaceAll(command, "\r\n", "\n"), "\r")
}

func usesCR(text string) bool {
	return !strings.Contains(text, "\n") && strings.Contains(syntaxOf(text), "\r")
}

func usesCRLF(text string) bool { return strings.Contains(syntaxOf(text)+"\n", "\r\n") }

// Script returns the command line for the script at file, which starts with head.
// The caller appends the script's arguments.
func Script(file, head string, strict bool) []string {
	argv, name, options := shebang(head)
	unclean := strings.HasPrefix(head, bom) || (usesCRLF(head) || usesCR(head)) && !strings.Contains(head, "\x00")
	if !isBash(name) {
		if unclean && slices.Contains([]string{"dash", "ash", "ksh", "zsh"}, name) {
			return append(argv, "-c", evalClean(head), file)
		}
		return append(argv, file)
	}
	argv = Bash(strict)
	if !strict {
		argv = append(argv, slices.DeleteFunc(options, func(o string) bool { return o == "-" || o == "--" })...)
	}
	if !unclean {
		return append(argv, "--", file)
	}
	// Bash ignores assignments to BASH_SOURCE, but imports it from the environment.
	return slices.Concat([]string{"/usr/bin/env", "BASH_SOURCE=" + file}, argv, []string{"-c", "declare -a +x BASH_SOURCE; " + evalClean(head), file})
}

func isBash(name string) bool { return name == "" || name == "bash" || name == "sh" }

// shebang returns the command of a script's #! line, and the name and options of
// the interpreter that it selects.
func shebang(head string) (argv []string, name string, options []string) {
	line, _, _ := strings.Cut(strings.TrimPrefix(head, bom), "\n")
	line, _, _ = strings.Cut(line, "\r")
	line, ok := strings.CutPrefix(line, "#!")
	words := strings.Fields(line)
	if !ok || len(words) == 0 || strings.Contains(line, "\x00") {
		return nil, "", nil
	}
	argv = words
	if path.Base(words[0]) == "env" && len(words) > 1 {
		if strings.HasPrefix(words[1], "-S") { // env splits the rest, and handles quotes
			_, rest, _ := strings.Cut(line, words[0])
			argv = []string{words[0], strings.TrimSpace(rest)}
		}
		words = shellWord.FindAllString(strings.Join(words, " "), -1)
		words = words[1+slices.IndexFunc(words[1:], func(w string) bool { return w[0] != '-' && !strings.Contains(w, "=") }):]
	}
	return argv, path.Base(words[0]), words[1:]
}

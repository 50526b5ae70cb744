// Package copycmd recognizes commands that only move, copy or unpack files, such as
// "mv run1 final" or "git stash pop". Such a command is not the author of what it writes.
//
// The reading is conservative. A command that is not recognized may still copy files.
package copycmd

import (
	"slices"
	"strings"
)

// Command has either shell text or arguments. A script has neither.
type Command interface {
	GetShell() string
	GetArgv() []string
}

type effect int

const (
	unknown effect = iota
	noContent
	copies
)

// OnlyCopies reports whether c copies or moves files, and computes no content.
func OnlyCopies(c Command) bool {
	if argv := c.GetArgv(); len(argv) > 0 {
		return effectOfArgv(argv) == copies
	}
	return effectOfText(c.GetShell()) == copies
}

func effectOfArgv(argv []string) effect {
	if len(argv) == 3 && argv[1] == "-c" && slices.Contains([]string{"sh", "bash"}, program(argv[0])) {
		return effectOfText(argv[2])
	}
	return effectOfWords(argv)
}

var discards = strings.NewReplacer("2>&1", " ", "2>/dev/null", " ", "2> /dev/null", " ", ">/dev/null", " ", "> /dev/null", " ")

func effectOfText(text string) effect {
	if strings.ContainsAny(text, "`(<") { // substitutions, subshells and input
		return unknown
	}
	all := noContent
	for part := range strings.FieldsFuncSeq(discards.Replace(text), func(r rune) bool { return strings.ContainsRune(";&|\n", r) }) {
		e := effectOfPart(part)
		if e == unknown {
			return unknown
		}
		all = max(all, e)
	}
	return all
}

// effectOfPart reads one simple command.
func effectOfPart(part string) effect {
	if strings.Count(part, "'")%2 != 0 || strings.Count(part, `"`)%2 != 0 { // a separator was quoted
		return unknown
	}
	before, target, redirected := strings.Cut(part, ">")
	words := strings.Fields(before)
	if !redirected {
		return effectOfWords(words)
	}
	oneFile := len(words) == 2 && words[0] == "cat" && !strings.ContainsAny(words[1], "*?[{$") && words[1][0] != '-' && !isDevice(words[1])
	if oneFile && len(strings.Fields(target)) == 1 && !strings.Contains(target, ">") {
		return copies
	}
	return unknown
}

func effectOfWords(words []string) effect {
	if len(words) == 0 {
		return noContent
	}
	args := words[1:]
	switch program(words[0]) {
	case "cp", "mv", "ln", "rsync", "install", "unzip", "gunzip", "bunzip2", "unxz":
		if slices.ContainsFunc(args, isDevice) {
			return unknown
		}
		return copies
	case "cd", "ls", "mkdir", "rm", "rmdir", "chmod", "echo", "cat", "set", "sleep", "true":
		return noContent
	case "tar":
		if len(args) > 0 && extracts(args[0]) {
			return copies
		}
	case "git":
		return effectOfGit(args)
	}
	return unknown
}

func effectOfGit(args []string) effect {
	for len(args) > 2 && (args[0] == "-C" || args[0] == "-c") {
		args = args[2:]
	}
	if len(args) == 0 {
		return unknown
	}
	switch args[0] {
	case "stash", "checkout", "switch", "restore", "reset", "mv":
		return copies
	case "add", "commit", "status":
		return noContent
	}
	return unknown
}

// extracts reads tar's first argument.
func extracts(arg string) bool {
	return arg == "--extract" || !strings.HasPrefix(arg, "--") && strings.Contains(arg, "x")
}

// isDevice reports whether a file's content is made when it is read.
func isDevice(name string) bool {
	return strings.HasPrefix(name, "/dev/") || strings.HasPrefix(name, "/proc/") || strings.HasPrefix(name, "/sys/")
}

// program returns the name of a system's program. A program of the workspace keeps its directory.
func program(word string) string {
	return strings.TrimPrefix(strings.TrimPrefix(word, "/usr/bin/"), "/bin/")
}

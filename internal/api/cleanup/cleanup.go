// Package cleanup recognizes the commands that still run when an agent is out of space.
package cleanup

import (
	"regexp"
	"slices"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

var (
	programs = []string{"rm", "rmdir", "du", "ls"}
	// plainWords has no redirection, substitution or second command.
	plainWords = regexp.MustCompile(`^[\pL\pN _./*?@%+=,:'"-]+$`)
)

// Request reports whether a request is a command that only finds or removes files.
func Request(req any) bool {
	switch req := req.(type) {
	case *skerryv1.RunCommandRequest:
		return plain(req.GetProgram(), req.GetOptions())
	case *skerryv1.RunShellRequest:
		command := strings.TrimSpace(req.GetCommand())
		program, _, _ := strings.Cut(command, " ")
		return plain(program, req.GetOptions()) && plainWords.MatchString(command)
	}
	return false
}

// plain excludes options that could replace the program or hold devices.
func plain(program string, o *skerryv1.RunOptions) bool {
	return slices.Contains(programs, program) && len(o.GetEnv()) == 0 && o.GetEnvironmentId() == "" && o.GetImage() == "" && o.GetNpu() == 0
}

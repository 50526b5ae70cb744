// Package shellword quotes text for shells.
package shellword

import (
	"strings"

	"skerry.internal/internal/base/lazyre"
)

var plain = lazyre.New(`^[\w@+=:,./-]+$`)

// Quote returns text as one word of a POSIX shell.
func Quote(text string) string {
	if plain.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// ForLogin returns a command line that csh, fish and zsh read as a POSIX shell does.
func ForLogin(argv ...string) string {
	if strings.Contains(strings.Join(argv, ""), "\n") { // no quoting of a line break suits both csh and sh
		line := "exec"
		for _, arg := range argv {
			line += " " + Quote(arg)
		}
		argv = []string{"sh", "-c", `eval "$(printf %b "$1")"`, "sh", strings.NewReplacer(`\`, `\\`, "\n", `\n`).Replace(line)}
	}
	special := strings.NewReplacer(`'`, `'\''`, `!`, `'\!'`, `\`, `'\\'`)
	words := make([]string, len(argv))
	for i, arg := range argv {
		words[i] = "'" + special.Replace(arg) + "'"
	}
	return strings.Join(words, " ")
}

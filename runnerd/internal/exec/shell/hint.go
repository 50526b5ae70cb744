package shell

import (
	"regexp"
	"strconv"
	"strings"
)

const (
	sigpipeStatus = 141
	remedy        = "; for ordinary bash, set shell_mode to plain"
	// FailedPipeline is the hint for a single pipeline, of which every command has run.
	FailedPipeline = "strict mode (pipefail) fails a pipeline if any of its commands fails" + remedy
)

var (
	crlfError    = regexp.MustCompile(`(\r|\\r['’]|\^M): |\.sh: cannot execute: required file not found|: line 1: (\$'\\357\\273\\277|\x{FEFF})`)
	explicitExit = regexp.MustCompile(`\bexit +(\d+)`)
	conditional  = regexp.MustCompile(`(&&|\|\|)\s*`)
)

// Hint explains how strict mode can have caused the exit status of a command or
// script. It is empty if the text suggests that ordinary bash would end the same way.
func Hint(text string, status int, stderr string) string {
	if _, name, _ := shebang(text); status == 0 || !isBash(name) {
		return ""
	}
	if strings.HasSuffix(strings.TrimSpace(stderr), ": unbound variable") {
		return "strict mode (-u) stopped at an unset variable" + remedy
	}
	if status == sigpipeStatus && strings.Contains(text, "|") {
		return "strict mode (pipefail) stopped at a pipeline whose reader, such as head, closed it early (SIGPIPE)" + remedy
	}
	if status == 2 && strings.Contains(stderr, ": syntax error") {
		return ""
	}
	syntax := strings.Trim(conditional.ReplaceAllString(syntaxOf(Clean(text)), " "), " \t\n;")
	for _, m := range explicitExit.FindAllStringSubmatch(syntax, -1) {
		// Status 1 is too common to attribute to an exit command.
		if status != 1 && m[1] == strconv.Itoa(status) {
			return ""
		}
	}
	switch {
	case strings.ContainsAny(syntax, ";\n"):
		return "strict mode (-e, pipefail) stops at the first command that fails, so later commands may not have run" + remedy
	case strings.Contains(syntax, "|"):
		return FailedPipeline
	}
	return ""
}

// SuggestsCRLF reports whether stderr has one of bash's errors for a script with CRLF or a BOM.
func SuggestsCRLF(stderr string) bool { return crlfError.MatchString(stderr) }

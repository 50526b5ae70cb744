// Package mask hides credentials in previews and logs. It recognizes them by form,
// so it can miss one. Mask a text before you shorten it.
package mask

import (
	"regexp"
	"strings"
	"sync"
)

// Redacted replaces each credential.
const Redacted = "[redacted]"

const (
	label = `(?:password|passwd|passphrase|secret|token|(?:api|access|secret|private)[_ -]?key)`
	value = `(\\"[^"]*"|"(?:[^"\\]|\\.)+"|'[^']+'|["']?[^\s"'&;|]+)`
	// wrapped is the rest of a key after line breaks or tabs. A digit distinguishes it from the next command.
	wrapped = `(?:[\r\n\t]+(?:[\w-]{7,}\d|[\w-]*\d[\w-]{7})[\w-]*)*`
)

// rule hides the first group of each match, unless the text from the match on is harmless.
type rule struct{ pattern, harmless *regexp.Regexp }

var rules = sync.OnceValue(func() []rule {
	re := regexp.MustCompile
	return []rule{
		{pattern: re(`(?s)(-----BEGIN [A-Z ]*PRIVATE KEY[A-Z ]*-----.*?(?:-----END [A-Z ]*-----|$))`)},
		{pattern: re(`://([^\s/?#"']+)@`)},
		{pattern: re(`\bv1\.[\w-]{16,}\.[\w-]+\.([\w-]{16,})`)}, // a join token
		{pattern: re(`(eyJ[\w-]{5,}\.\s?[\w-]+\.[\w-]*)`)},
		{pattern: re(`\b((?:sk_[0-9A-Za-z]{16,}_|skg1\.|sk-|sk_live_|sk_test_|gh[pousr]_|github_pat_|glpat-|xox[baprs]-|AIza|ya29\.)(?:[\r\n\t]*[\w-]){8}[\w.-]*` + wrapped + `)`)},
		{pattern: re(`\b((?:hf_|npm_|AKIA|ASIA)(?:[\r\n\t]*[A-Za-z0-9]){16}\w*` + wrapped + `)`)},
		{pattern: re(`(?i)(?:authorization["']?\s*[:=]\s*["']?(?:basic|token)|\bbearer)\s+([^\s"',;]+)`), harmless: re(`^bearer token\b`)},
		{pattern: re(`\b(?:Basic|Token)\s+([\w.~+/=-]{8,})`), harmless: re(`^\w+\s+[A-Z]?[a-z]{1,15}\b`)},
		// Errors have the form "token: is expired".
		{pattern: re(`(?i)` + label + `\\?["']?\s*[:=]\s*` + value), harmless: re(`^token: [a-z]{1,12}:? [a-z/]`)},
		{pattern: re(`(?i)(?:^|\s)--?[\w-]*` + label + `\s+` + value), harmless: re(`^\s?\S+\s+--`)},
		{pattern: re(`\bcurl\s(?:[^|;]*?\s)?(?:-u|--user)[\s=]*["']?[^\s:]*:([^\s"']+)`)},
	}
})

// Text returns s with its credentials replaced.
func Text(s string) string {
	for _, r := range rules() {
		s = r.apply(s)
	}
	return s
}

func (r rule) apply(s string) string {
	var out strings.Builder
	done := 0
	for _, m := range r.pattern.FindAllStringSubmatchIndex(s, -1) {
		if r.harmless == nil || !r.harmless.MatchString(s[m[0]:]) {
			out.WriteString(s[done:m[2]] + Redacted)
			done = m[3]
		}
	}
	return out.String() + s[done:]
}

var secretFlag = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`(?i)^--?[\w-]*` + label + `$`) })

// Args returns a masked copy of a program's arguments.
func Args(args []string) []string {
	var out []string
	previous := ""
	for _, arg := range args {
		name, _, assigns := strings.Cut(arg, "=")
		switch {
		case secretFlag().MatchString(previous) && !strings.HasPrefix(arg, "--"),
			strings.HasSuffix(args[0], "curl") && (previous == "-u" || previous == "--user"):
			out = append(out, Redacted)
		case assigns && secretFlag().MatchString("-"+name):
			out = append(out, name+"="+Redacted)
		default:
			out = append(out, Text(arg))
		}
		previous = arg
	}
	return out
}

// Invocation is a shell command, a script with arguments, or a program with arguments.
type Invocation interface {
	GetShell() string
	GetScriptPath() string
	GetArguments() []string
	GetArgv() []string
}

// Command returns the masked text of a command.
func Command(c Invocation) string {
	switch {
	case c.GetScriptPath() != "":
		return strings.Join(Args(append([]string{c.GetScriptPath()}, c.GetArguments()...)), " ")
	case len(c.GetArgv()) > 0:
		return strings.Join(Args(c.GetArgv()), " ")
	}
	return Text(c.GetShell())
}

package shell

import (
	"regexp"
	"strings"
)

var (
	// literal matches an escaped character, a quoted string or a comment.
	literal = regexp.MustCompile(`(?s)^(?:\\[^\r]|\$'(?:[^'\\]|\\.)*'?|'[^']*'?|"(?:[^"\\]|\\.)*"?|#[^\r\n]*)`)
	hereDoc = regexp.MustCompile(`^<<-?[ \t]*(?:'([^'\n]+)'|"([^"\n]+)"|\\?([A-Za-z_][\w.-]*))`)
)

// syntaxOf returns shell text without comments and here-documents, and with "_"
// for quoted text. It is approximate: it does not follow nested quotes.
func syntaxOf(text string) string {
	var out strings.Builder
	var delimiters []string
	for previous := byte('\n'); text != ""; {
		c, n := text[0], 1
		switch {
		case c == '#' && strings.IndexByte(" \t\n;", previous) >= 0:
			n = len(literal.FindString(text))
		case c == '\\' || c == '\'' || c == '"' || strings.HasPrefix(text, "$'"):
			n = max(len(literal.FindString(text)), 1)
			out.WriteByte('_')
		case c == '<' && previous != '<' && hereDoc.MatchString(text):
			m := hereDoc.FindStringSubmatch(text)
			n, delimiters = len(m[0]), append(delimiters, m[1]+m[2]+m[3])
		default:
			out.WriteByte(c)
		}
		previous, text = c, text[n:]
		for c == '\n' && len(delimiters) > 0 && text != "" {
			var line string
			if line, text, _ = strings.Cut(text, "\n"); strings.Trim(line, "\t\r") == delimiters[0] {
				delimiters = delimiters[1:]
			}
		}
	}
	return out.String()
}

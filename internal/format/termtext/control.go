package termtext

import (
	"strings"
	"unicode"
)

// IsControl reports whether r can hide or reorder the text around it.
func IsControl(r rune) bool { return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) }

// OneLine makes text that agents chose harmless for a terminal and a table.
func OneLine(s string) string {
	return strings.Map(func(r rune) rune {
		if IsControl(r) || r == '\u2028' || r == '\u2029' {
			return '\u00b7'
		}
		return r
	}, s)
}

package termtext

import "unicode"

// IsControl reports whether r can hide or reorder the text around it.
func IsControl(r rune) bool { return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) }

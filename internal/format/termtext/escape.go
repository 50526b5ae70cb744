package termtext

import "bytes"

const (
	esc = 0x1b
	// maxEscape limits a sequence, so that an unterminated one cannot hide output.
	maxEscape = 2048
)

// escapeLen returns the length of the ECMA-48 sequence that starts b: 0 if it is
// incomplete, and 1 if it is malformed.
func escapeLen(b []byte) int {
	for i := 1; i < len(b); i++ {
		c, csi, osc := b[i], b[1] == '[', b[1] == ']'
		switch {
		case i == maxEscape:
			return 1
		case i == 1 && (csi || osc):
		case osc && (c == '\a' || c == '\\' && b[i-1] == esc):
			return i + 1
		case osc:
			if c == '\n' || b[i-1] == esc {
				return 1
			}
		case c < ' ' || c > '~':
			return 1
		case c >= '@' || !csi && c >= '0':
			return i + 1
		}
	}
	return 0
}

// StripEscapes removes complete escape sequences from b, in place.
func StripEscapes(b []byte) []byte {
	out := b[:0]
	for {
		i := bytes.IndexByte(b, esc)
		if i < 0 {
			return append(out, b...)
		}
		n := escapeLen(b[i:])
		if n <= 1 {
			i, n = i+1, 0
		}
		out, b = append(out, b[:i]...), b[i+n:]
	}
}

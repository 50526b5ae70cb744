package wire

import (
	"bytes"
	"slices"
)

// MaxResult is the size of the buffer in which the daemon receives a Result. It reads the
// execution's files instead of what a longer one loses.
const MaxResult = 4096

// Result is the reply to AskRun. It repeats what the execution's directory already contains, so
// that the daemon need not read it. A shim of an older release closes the connection without one.
type Result struct {
	// Exit is the content of the exit file, which has no line break.
	Exit []byte
	// Frames is the whole log, if that is short.
	Frames []byte
}

// Encode returns Exit, a line break and Frames.
func (r Result) Encode() []byte { return slices.Concat(r.Exit, []byte{'\n'}, r.Frames) }

// ParseResult returns false for a ConnectReply, and for a part of an Exit.
func ParseResult(reply []byte) (r Result, ok bool) {
	r.Exit, r.Frames, ok = bytes.Cut(reply, []byte{'\n'})
	return r, ok
}

package images

import (
	"net/http"
	"strings"
	"unicode/utf8"

	"github.com/moby/moby/api/types/jsonstream"

	"skerry.internal/internal/adapter/docker/internal/protocol"
)

// stream is a response of JSON lines. Its headers are sent with the first one.
type stream struct {
	w     http.ResponseWriter
	lines func(any) error
	// partial is the start of a character, and midLine is set while output lacks its last newline.
	partial string
	midLine bool
	// exitCode is that of the command that has failed a build.
	exitCode int
}

func (s *stream) send(value any) {
	if s.lines == nil {
		s.lines = protocol.Lines(s.w)
	}
	_ = s.lines(value) // the request's context ends with the client
}

// Write sends a command's output.
func (s *stream) Write(data []byte) (int, error) { return s.between("", data, "") }

// inRed sends a command's standard error. Clients of the classic builder tell it from other output only by its color.
type inRed struct{ to *stream }

func (r inRed) Write(data []byte) (int, error) { return r.to.between("\x1b[91m", data, "\x1b[0m") }

func (s *stream) between(before string, data []byte, after string) (int, error) {
	text := s.partial + string(data)
	end := max(0, len(text)-utf8.UTFMax)
	for end < len(text) && utf8.FullRuneInString(text[end:]) {
		end++
	}
	text, s.partial = text[:end], text[end:]
	if text != "" {
		s.midLine = !strings.HasSuffix(text, "\n")
		s.send(jsonstream.Message{Stream: before + text + after})
	}
	return len(data), nil
}

// println sends a line as one message, which the SDK matches as a whole.
func (s *stream) println(line string) {
	if s.midLine || s.partial != "" {
		_, _ = s.Write([]byte("\n"))
	}
	s.send(jsonstream.Message{Stream: line + "\n"})
}

// fail returns the error if it can still become the response's status.
func (s *stream) fail(err error) error {
	if s.lines == nil {
		return err
	}
	message := protocol.Message(err)
	s.send(map[string]any{"error": message, "errorDetail": jsonstream.Error{Code: s.exitCode, Message: message}})
	return nil
}

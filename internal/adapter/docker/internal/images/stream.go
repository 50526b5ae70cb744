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
}

func (s *stream) send(value any) {
	if s.lines == nil {
		s.lines = protocol.Lines(s.w)
	}
	_ = s.lines(value) // the request's context ends with the client
}

// Write sends a command's output.
func (s *stream) Write(data []byte) (int, error) {
	text := s.partial + string(data)
	end := max(0, len(text)-utf8.UTFMax)
	for end < len(text) && utf8.FullRuneInString(text[end:]) {
		end++
	}
	text, s.partial = text[:end], text[end:]
	if text != "" {
		s.midLine = !strings.HasSuffix(text, "\n")
		s.send(jsonstream.Message{Stream: text})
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
	s.send(map[string]any{"error": message, "errorDetail": jsonstream.Error{Message: message}})
	return nil
}

package paper

import (
	"bytes"
	"context"
	"errors"
	"os/exec"
	"strings"
	"unicode/utf8"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
)

// maxOutput holds the longest allowed text, with its page breaks.
const maxOutput = maxCharacters*utf8.UTFMax + maxPages

// poppler runs one of Poppler's programs and returns its output, cut after maxOutput+1 bytes.
func (x *extraction) poppler(ctx context.Context, program string, args ...string) ([]byte, error) {
	stdout, stderr := &prefixWriter{limit: maxOutput + 1}, &prefixWriter{limit: 4 << 10}
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Stdout, cmd.Stderr = stdout, stderr
	err := cmd.Run()
	diagnostics := strings.TrimSpace(stderr.kept.String())
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return nil, problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "ask the operator to install poppler-utils and poppler-data", "the runner has no %s", program)
	case err != nil && strings.Contains(diagnostics, "Incorrect password"):
		return nil, problem.Invalid("path", "decrypt it first, for example with qpdf --decrypt --password=PASSWORD", "the PDF is encrypted and needs a password")
	case err != nil:
		return nil, problem.Invalid("path", "check that the file is a complete PDF", "%s cannot read the file (%v): %.200s", program, err, diagnostics)
	case strings.Contains(diagnostics, "Missing language pack"):
		x.warn("Chinese, Japanese or Korean text is missing; ask the operator to install poppler-data")
	}
	return stdout.kept.Bytes(), nil
}

// prefixWriter keeps the start of a stream and discards the rest.
type prefixWriter struct {
	limit int
	kept  bytes.Buffer
}

// Write implements [io.Writer].
func (w *prefixWriter) Write(p []byte) (int, error) {
	w.kept.Write(p[:min(len(p), w.limit-w.kept.Len())])
	return len(p), nil
}

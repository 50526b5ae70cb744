package daemon

import (
	"bytes"
	"io"
	"runtime/pprof"
	"strings"
	"sync"

	"github.com/prometheus/common/expfmt"
)

const (
	recentLogBytes = 256 << 10
	maxFileBytes   = 2 << 20
)

// recentLog keeps at least the last recentLogBytes of whole log lines.
type recentLog struct {
	mu                sync.Mutex
	previous, current []byte
}

// Write implements io.Writer. A slog handler writes one line per call.
func (l *recentLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.current) >= recentLogBytes {
		l.previous, l.current = l.current, l.previous[:0]
	}
	l.current = append(l.current, line...)
	return len(line), nil
}

func (l *recentLog) text() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return string(l.previous) + string(l.current)
}

// diagnostics returns text by file name. A file that cannot be completed ends with the error.
func (p *Process) diagnostics(cfg any) map[string]string {
	files := map[string]string{}
	for name, write := range map[string]func(io.Writer) error{
		"config.yaml": func(w io.Writer) error { return writeRedacted(w, cfg) },
		"metrics.txt": p.writeMetrics,
		// This format has no argument values.
		"goroutines.txt": func(w io.Writer) error { return pprof.Lookup("goroutine").WriteTo(w, 1) },
		"log.txt": func(w io.Writer) error {
			_, err := io.WriteString(w, redactURLs(p.recent.text())) // the logger has masked the rest
			return err
		},
	} {
		var text bytes.Buffer
		if err := write(&text); err != nil {
			text.WriteString("\n# incomplete: " + redact(err.Error()) + "\n")
		}
		files[name] = strings.ToValidUTF8(string(text.Bytes()[:min(text.Len(), maxFileBytes)]), "?")
	}
	return files
}

func (p *Process) writeMetrics(w io.Writer) error {
	families, err := p.Registry.Gather()
	for _, family := range families {
		if _, err := expfmt.MetricFamilyToText(w, family); err != nil {
			return err
		}
	}
	return err
}

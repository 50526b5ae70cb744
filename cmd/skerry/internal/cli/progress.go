package cli

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/charmbracelet/x/ansi"
	"golang.org/x/term"

	"skerry.internal/cmd/skerry/internal/display"
)

// progress is a line on standard error that tells how far something is. It is
// there only on a terminal and without --json; else it is nil, whose methods do
// nothing. It is for one goroutine.
type progress struct {
	to    *os.File
	what  string
	total uint64 // bytes; 0: not known
	done  uint64

	began, drawn time.Time
	width        int // of what stands on the line
}

const (
	// progressAfter keeps what is quick from showing a line at all.
	progressAfter = 500 * time.Millisecond
	progressEvery = 200 * time.Millisecond
)

func (a *app) progress(what string, total uint64) *progress {
	if a.json || !isTerminal(a.stderr) {
		return nil
	}
	now := time.Now()
	return &progress{to: a.stderr, what: display.OneLine(what), total: total, began: now, drawn: now.Add(progressAfter - progressEvery)}
}

// Write counts bytes, so that a reader or writer can be watched.
func (p *progress) Write(b []byte) (int, error) {
	if p != nil {
		p.at(p.done+uint64(len(b)), p.total)
	}
	return len(b), nil
}

// at shows how many bytes of how many are done.
func (p *progress) at(done, total uint64) {
	if p == nil {
		return
	}
	p.done, p.total = done, total
	now := time.Now()
	if now.Sub(p.drawn) < progressEvery {
		return
	}
	p.drawn = now
	cols, _, err := term.GetSize(int(p.to.Fd()))
	if err != nil || cols < 2 {
		cols = 80
	}
	p.draw(display.Fit(p.line(now.Sub(p.began)), cols-1))
}

// draw needs no escape sequences, which a dumb terminal would print.
func (p *progress) draw(text string) {
	width := ansi.StringWidth(text)
	_, _ = fmt.Fprintf(p.to, "\r%s%s\r", text, strings.Repeat(" ", max(p.width-width, 0)))
	p.width = width
}

func (p *progress) line(took time.Duration) string {
	const cells = 20
	text := p.what + "  "
	if p.total > 0 {
		full := int(min(p.done, p.total) * cells / p.total)
		text += fmt.Sprintf("[%s%s] %3d %%  ", strings.Repeat("#", full), strings.Repeat(".", cells-full), min(p.done, p.total)*100/p.total)
	}
	if p.done > 0 {
		text += fmt.Sprintf("%s  %s/s  ", display.Size(p.done), display.Size(uint64(float64(p.done)/max(took.Seconds(), 0.001))))
	}
	return text + display.Elapsed(took)
}

// step says what is being done now, where no bytes are counted.
func (p *progress) step(what string) {
	if p != nil {
		p.what = display.OneLine(what)
		p.at(0, 0)
	}
}

// clear takes the line away, for other output or at the end.
func (p *progress) clear() {
	if p != nil && p.width > 0 {
		p.draw("")
	}
}

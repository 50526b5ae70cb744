// Package display formats values for the terminal, for both the commands and top.
package display

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/charmbracelet/x/ansi"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/format/termtext"
	"skerry.internal/internal/format/units"
)

// OneLine makes text that agents chose harmless for a terminal and a table.
func OneLine(s string) string { return termtext.OneLine(s) }

// OrDash shows an empty value as a dash.
func OrDash(s string) string { return cmp.Or(s, "-") }

// Stamp formats a time in the local zone.
func Stamp(t *timestamppb.Timestamp) string {
	if t == nil {
		return "-"
	}
	return t.AsTime().Local().Format(time.DateTime)
}

// Size is a count of bytes for people.
func Size(n uint64) string { return units.FormatSize(n) }

// Gibibytes formats a memory size; 0 means unknown.
func Gibibytes(n uint64) string {
	if n == 0 {
		return "-"
	}
	return fmt.Sprintf("%.0f GiB", float64(n)/(1<<30))
}

// Measured formats a reading that may be missing.
func Measured(v *float64, format string) string {
	if v == nil {
		return "-"
	}
	return fmt.Sprintf(format, *v)
}

// Clip returns the first characters of a text, and marks a cut.
func Clip(text string, most int) string {
	if r := []rune(text); len(r) > most {
		return string(r[:most]) + "..."
	}
	return text
}

// Fit cuts a line at the width of the terminal, and marks that.
func Fit(text string, width int) string { return ansi.Truncate(text, max(width, 0), "\u2026") }

// Table prints rows with aligned columns; the first is the header.
func Table(out io.Writer, rows [][]string) error {
	w := tabwriter.NewWriter(out, 0, 4, 2, ' ', 0)
	for _, row := range rows {
		for i := range row {
			row[i] = OneLine(row[i])
		}
		if _, err := fmt.Fprintln(w, strings.Join(row, "\t")); err != nil {
			return err
		}
	}
	return w.Flush()
}

// Elapsed is a time span in its two largest units.
func Elapsed(d time.Duration) string {
	d = max(d, 0)
	s := int64(d / time.Second)
	text := fmt.Sprintf("%ds", s)
	switch {
	case s >= 86400:
		text = fmt.Sprintf("%dd%dh", s/86400, s%86400/3600)
	case s >= 3600:
		text = fmt.Sprintf("%dh%dm", s/3600, s%3600/60)
	case s >= 60:
		text = fmt.Sprintf("%dm%ds", s/60, s%60)
	}
	return text
}

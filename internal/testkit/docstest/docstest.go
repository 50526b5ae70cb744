// Package docstest keeps the generated pages in docs/reference current.
package docstest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const notice = "<!-- Generated from the code by `make docs`. Do not edit. -->\n\n"

// Check fails if a page differs from text. With SKERRY_UPDATE=1 it rewrites the page.
func Check(t testing.TB, page, text string) {
	t.Helper()
	path, want := filepath.Join(Root(t), "docs", "reference", page), notice+strings.TrimSpace(text)+"\n"
	if os.Getenv("SKERRY_UPDATE") == "1" {
		_ = os.Mkdir(filepath.Dir(path), 0o755)
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if have, err := os.ReadFile(path); err != nil || string(have) != want {
		t.Errorf("docs/reference/%s is missing or out of date; run make docs", page)
	}
}

// Root returns the directory of the module.
func Root(t testing.TB) string {
	t.Helper()
	dir, err := os.Getwd()
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
	}
	t.Fatalf("no go.mod above the test's directory: %v", err)
	return ""
}

// Table formats a Markdown table.
func Table(header []string, rows [][]string) string {
	var b strings.Builder
	for i, row := range append([][]string{header}, rows...) {
		for _, cell := range row {
			b.WriteString("| " + strings.ReplaceAll(strings.Join(strings.Fields(cell), " "), "|", `\|`) + " ")
		}
		b.WriteString("|\n")
		if i == 0 {
			b.WriteString(strings.Repeat("|---", len(header)) + "|\n")
		}
	}
	return b.String()
}

package routing

import (
	"log/slog"
	"os"
	"strings"
)

// testVisitsEnv names the file of TestVisits.
const testVisitsEnv = "SKERRY_TEST_VISITS"

// TestVisits lets a test decide when workspaces visit. It is the path of a file with a runner's name, optionally
// followed by " return". The zero value, like a missing file, has no effect.
type TestVisits string

// TestVisitsFromEnv warns if the variable is set.
func TestVisitsFromEnv(log *slog.Logger) TestVisits {
	path := os.Getenv(testVisitsEnv)
	if path != "" {
		log.Warn("a file decides when workspaces visit, which is meant for tests; unset "+testVisitsEnv, "file", path)
	}
	return TestVisits(path)
}

// Runner returns the runner that every command prefers to its home, or "". It must pass the same checks
// as for any visit. It gets no workspace of its own, unless a call names it.
func (t TestVisits) Runner() string {
	runner, _, _ := strings.Cut(t.read(), " ")
	return runner
}

// Return reports whether idle workspaces return immediately.
func (t TestVisits) Return() bool { return strings.HasSuffix(t.read(), " return") }

func (t TestVisits) read() string {
	if t == "" {
		return ""
	}
	text, _ := os.ReadFile(string(t)) // the test creates it later
	return string(text)
}

package main

import (
	"log/slog"
	"os"
	"strings"
	"time"
)

// testClockEnv names a file with an offset such as -90s, by which the clock of
// this coordinator is off: tests make clocks jump and differ so. Nobody sets it
// elsewhere, and a coordinator that has it says so.
const testClockEnv = "SKERRY_TEST_CLOCK"

// testClock is nil without the variable.
func testClock(log *slog.Logger) func() time.Time {
	path := os.Getenv(testClockEnv)
	if path == "" {
		return nil
	}
	log.Warn("the clock is read from a file, which is meant for tests; unset "+testClockEnv+" to use the host's clock", "file", path)
	return func() time.Time {
		text, _ := os.ReadFile(path)
		offset, _ := time.ParseDuration(strings.TrimSpace(string(text))) // none without a file
		return time.Now().Add(offset)
	}
}

package suitetest

import (
	"os"
	"testing"
)

// Require skips the test if err says that a prerequisite is missing. For root with
// SKERRY_REQUIRE_PROBES set, it fails the test instead.
func Require(t testing.TB, what string, err error) {
	t.Helper()
	if err == nil {
		return
	}
	if os.Getenv("SKERRY_REQUIRE_PROBES") != "" && os.Geteuid() == 0 {
		t.Fatalf("needs %s: %v", what, err)
	}
	t.Skipf("needs %s: %v", what, err)
}

package skerry

import (
	"os/exec"
	"strings"
	"testing"
)

func TestSkipsAreListedByReason(t *testing.T) {
	var log strings.Builder
	for _, name := range []string{"TestA", "TestB", "TestC", "TestD"} {
		log.WriteString("=== CONT  " + name + "\n    a_test.go:1: needs bubblewrap\n=== CONT  TestOther\n    b_test.go:2: a note\n--- SKIP: " + name + " (0.00s)\n")
	}
	log.WriteString("=== RUN   TestE/root\n    c_test.go:3: needs root\n--- PASS: TestE (0.00s)\n    --- SKIP: TestE/root (0.00s)\nPASS\nok  \tskerry.internal/e2e\t1s\n")
	log.WriteString("=== RUN   TestA\n--- SKIP: TestA (0.00s)\nFAIL\nFAIL\tskerry.internal/cas\t1s\nok  \tskerry.internal/npu\t1s\n")
	awk := exec.Command("awk", "-f", "deploy/scripts/skips.awk")
	awk.Stdin = strings.NewReader(log.String())
	const want = `  e2e: 4 skipped: needs bubblewrap (TestA, TestB, TestC, ...)
  e2e: 1 skipped: needs root (TestE/root)
  cas: 1 skipped: no reason given (TestA)
`
	if got, err := awk.CombinedOutput(); err != nil || string(got) != want {
		t.Errorf("%v:\n%s\nwant:\n%s", err, got, want)
	}
}

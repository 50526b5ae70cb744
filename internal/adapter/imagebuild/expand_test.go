package imagebuild

import (
	"strings"
	"testing"

	"github.com/moby/buildkit/frontend/dockerfile/shell"
)

func TestI10AVariableCannotDoubleForEver(t *testing.T) {
	value := "ab"
	for step := 1; ; step++ {
		next, err := Expand(shell.NewLex('\\'), "$A${A}", []string{"A=" + value})
		if err != nil {
			if step != 20 || !strings.Contains(err.Error(), "limit of 1 MiB") {
				t.Errorf("step %d: %v", step, err)
			}
			return
		}
		if next != value+value || step == 20 {
			t.Fatalf("step %d gave %d bytes", step, len(next))
		}
		value = next
	}
}

package hint

import (
	"strings"
	"testing"
)

func TestADeniedChipIsExplained(t *testing.T) {
	for output, want := range map[string]bool{
		"sh: can't create /dev/davinci1: Permission denied":               true,
		"PermissionError: [Errno 13] Permission denied: '/dev/nvidiactl'": true,
		"/dev/davinci1\nsh: /root/x: Permission denied":                   false,
	} {
		if got := InInstance(Run{Failed: true, Output: output}, false); strings.Contains(got, "with user NAME") != want {
			t.Errorf("%q: %q", output, got)
		}
	}
}

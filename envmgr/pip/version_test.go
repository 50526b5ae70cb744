package pip

import (
	"strings"
	"testing"
)

func TestOldPipIsNamed(t *testing.T) {
	err := New(Config{Interpreter: python(t, `{"old_pip": "20.2.2"}`)}).Available(t.Context())
	if err == nil || !strings.Contains(err.Error(), "pip 20.2.2, but 21.3 or newer is needed; use manager conda") {
		t.Error(err)
	}
}

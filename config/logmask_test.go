package config

import (
	"errors"
	"strings"
	"testing"
)

func TestLogMasksCredentials(t *testing.T) {
	for _, format := range []string{"text", "json"} {
		var out strings.Builder
		Log{Level: "info", Format: format}.New(&out).With("password", "hunter2").Info("Bearer hunter2",
			"err", errors.New("get https://me:hunter2@example.com"), "argv", []string{"--token", "hunter2"})
		if got := out.String(); strings.Contains(got, "hunter2") || strings.Count(got, "[redacted]") != 4 {
			t.Error(got)
		}
	}
}

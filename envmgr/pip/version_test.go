package pip

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/internal/linux/hostprobe"
)

func TestOldPipIsNamed(t *testing.T) {
	err := New(Config{Interpreter: python(t, `{"old_pip": "20.2.2"}`)}).Available(t.Context())
	if err == nil || !strings.Contains(err.Error(), "pip 20.2.2, but 21.3 or newer is needed; use manager conda") {
		t.Error(err)
	}
}

func TestKilledPythonIsNotAMissingPip(t *testing.T) {
	path := filepath.Join(t.TempDir(), "python3")
	if err := os.WriteFile(path, []byte("#!/bin/sh\nkill -KILL $$\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	m := New(Config{Interpreter: path})
	if err := m.Available(t.Context()); !errors.Is(err, hostprobe.ErrInconclusive) {
		t.Errorf("availability: %v", err)
	}
	if _, err := m.certificates(t.Context()); !errors.Is(err, hostprobe.ErrInconclusive) {
		t.Errorf("certificates: %v", err)
	}
	if _, err := m.checkLocation(t.Context(), "packages", "https://files.example/a.whl"); !errors.Is(err, hostprobe.ErrInconclusive) {
		t.Errorf("source policy: %v", err)
	}
}

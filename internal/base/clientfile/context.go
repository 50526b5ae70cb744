package clientfile

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
)

// PreviousSuffix is added to the name of a context file that was replaced.
const PreviousSuffix = ".previous"

// ContextPath returns the given path, or else that of the user's context file.
func ContextPath(given string) (string, error) {
	if path := cmp.Or(given, os.Getenv("SKERRY_CONTEXT")); path != "" {
		return path, nil
	}
	dir, err := os.UserConfigDir()
	if err != nil {
		return "", fmt.Errorf("cannot locate the context file: %w; set SKERRY_CONTEXT", err)
	}
	return filepath.Join(dir, "skerry", "context.json"), nil
}

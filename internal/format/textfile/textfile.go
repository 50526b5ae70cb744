// Package textfile reads small files that people save with an editor or a shell.
package textfile

import (
	"os"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode removes a byte order mark, and converts UTF-16 that has one to UTF-8.
func Decode(data []byte) ([]byte, error) {
	data, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	return data, err
}

// Read returns the decoded content of a file.
func Read(path string) ([]byte, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return Decode(data)
}

// Token returns the decoded content of a file without surrounding white space.
func Token(path string) (string, error) {
	data, err := Read(path)
	return Trim(string(data)), err
}

// Trim removes the byte order mark and white space that "$(cat FILE)" keeps.
func Trim(text string) string { return strings.TrimSpace(strings.TrimPrefix(text, "\ufeff")) }

// Package mediahandle converts between content digests and media:// handles.
package mediahandle

import (
	"encoding/hex"
	"strings"
)

const prefix = "media://sha256-"

// Of returns the handle for a digest of the form "sha256:HEX".
func Of(digest string) string { return prefix + strings.TrimPrefix(digest, "sha256:") }

// Digest returns the digest that a handle names, and whether the handle is valid.
func Digest(handle string) (string, bool) {
	digits, ok := strings.CutPrefix(strings.ToLower(handle), prefix)
	sum, err := hex.DecodeString(digits)
	return "sha256:" + digits, ok && err == nil && len(sum) == 32
}

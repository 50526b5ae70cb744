package outbound

import (
	"encoding/json"
	"os"
	"strings"

	"skerry.internal/internal/format/textfile"
)

// minSecret is the length below which a value would match ordinary text.
const minSecret = 8

// Key returns the key in an environment variable, or "".
func Key(variable string) string { return textfile.Trim(os.Getenv(variable)) }

// Redactor removes secrets from plain text and JSON, in case a server echoes them.
func Redactor(secrets ...string) *strings.Replacer {
	var pairs []string
	for _, s := range secrets {
		if len(s) >= minSecret {
			quoted, _ := json.Marshal(s)
			pairs = append(pairs, string(quoted[1:len(quoted)-1]), "[redacted]", s, "[redacted]")
		}
	}
	return strings.NewReplacer(pairs...)
}

package auth

import (
	"strings"
	"testing"
)

func FuzzParseSecret(f *testing.F) {
	f.Add("sk_0_" + strings.Repeat("a", 64))
	f.Add("sk__")
	f.Fuzz(func(t *testing.T, text string) {
		id, hash, ok := ParseSecret(text)
		if !ok && (id != "" || hash != [32]byte{}) {
			t.Errorf("a refused secret gave %q", id)
		}
		if ok && !strings.HasPrefix(id, "tk_") {
			t.Errorf("id %q", id)
		}
	})
}

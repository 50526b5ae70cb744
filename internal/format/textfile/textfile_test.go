package textfile

import (
	"os"
	"path/filepath"
	"testing"
)

func TestToken(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	for _, content := range []string{"ab", " ab\n\n", "\ufeffab\r\n", "\xff\xfea\x00b\x00\r\x00\n\x00", "\xfe\xff\x00a\x00b"} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := Token(path); got != "ab" || err != nil {
			t.Errorf("%q: %q, %v", content, got, err)
		}
	}
}

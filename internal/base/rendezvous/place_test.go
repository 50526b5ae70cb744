package rendezvous

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/internal/base/endpoint"
)

func TestALoopbackClusterOnAnotherHostIsNamed(t *testing.T) {
	self, _ := os.Hostname()
	// Without a port, the dial fails before it resolves or connects.
	for _, c := range []struct{ host, address, want string }{
		{"other.invalid", "127.0.0.1", "skerry up --ssh other.invalid --dir "},
		{"other.invalid", "other.invalid", "resume it with: skerry up"},
		{self, "127.0.0.1", "resume it with: skerry up"},
	} {
		dir := t.TempDir()
		os.WriteFile(filepath.Join(dir, StateFile), fmt.Appendf(nil, `{"host": %q}`, c.host), 0o600)
		os.WriteFile(filepath.Join(dir, endpoint.MembersFile), fmt.Appendf(nil, `["https://%s"]`, c.address), 0o600)
		if _, err := dial(t.Context(), dir); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

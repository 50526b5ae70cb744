package personal

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOnlyTheAdminsContextGetsItsToken(t *testing.T) {
	a := Access{Summary: Summary{Dir: "/up", Endpoint: "https://login.invalid:1"}, AdminToken: "first", AgentToken: "agent"}
	file := filepath.Join(t.TempDir(), "context.json")
	for _, a.AdminToken = range []string{"first", "second"} { // the cluster is deleted and created again
		if _, err := a.Save(file, ""); err != nil || readContext(file).Token != a.AdminToken {
			t.Fatalf("%v, %+v", err, readContext(file))
		}
	}
	admin, _ := os.ReadFile(file)
	for name, text := range map[string]string{
		"from the agent's": fmt.Sprintf(`{"endpoint": "https://earlier.invalid:2", "token": "bob", "cluster_dir": %q}`, a.Dir),
		"from the admin's": strings.Replace(string(admin), a.AdminToken, "bob", 1),
		"by hand":          `{"endpoint": "login.invalid:1", "token": "bob"}`,
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "bob.json")
			os.WriteFile(file, []byte(text), 0o600)
			_, err := a.Save(file, "")
			if got, _ := os.ReadFile(file); err != nil || string(got) != text {
				t.Errorf("%v, %s", err, got)
			}
		})
	}
}

package dockerfile

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

func TestReadSecrets(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("V", "variable")
	os.WriteFile("f", []byte("file"), 0o600)
	os.WriteFile("large", make([]byte, maxSecret+1), 0o600)
	for flag, want := range map[string]string{
		"id=f": "[f:file]", "id=V": "[V:variable]", "id=V,source=f": "[V:file]", "id=a,env=V": "[a:variable]", "type=env,id=a,src=V": "[a:variable]",
		"id=large": "500 KiB", "id=absent": "--secret absent: open", "src=f": "write id=", "id=a,value=hunter2": "write id=", "hunter2": "write id=",
	} {
		secrets, err := ReadSecrets([]string{flag})
		if got := fmt.Sprintf("%s %v", secrets, err); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: got %s, want %s", flag, got, want)
		}
	}
}

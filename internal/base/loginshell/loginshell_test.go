package loginshell

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestAScriptRunsWithItsProfile(t *testing.T) {
	const script = `module "$1" "$(cat)"; exec echo end; echo not replaced`
	for _, last := range []string{"", "false", "exec sh", "sh; exit", "sh; logout", "if true; then exec -l sh; fi"} {
		t.Run(last, func(t *testing.T) {
			home := t.TempDir()
			err := errors.Join(os.WriteFile(home+"/.bash_profile", []byte(`module() { echo "loaded $*"; }`+"\n"+last+"\n"), 0o600),
				os.WriteFile(home+"/script", []byte(ForFile+script), 0o600))
			if err != nil {
				t.Fatal(err)
			}
			for _, args := range [][]string{{home + "/script", "a  b"}, {"-c", ForCommand + script, "name", "a  b"}} {
				cmd := exec.Command("bash", args...)
				cmd.Env, cmd.Stdin = []string{"HOME=" + home}, strings.NewReader("input")
				if out, err := cmd.Output(); err != nil || !strings.HasSuffix(string(out), "loaded a  b input\nend\n") {
					t.Errorf("%s: got %q, %v", args[0], out, err)
				}
			}
		})
	}
}

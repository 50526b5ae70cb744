package cli

import (
	"os/exec"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

func TestSkerryFindsOrNamesItsDaemons(t *testing.T) {
	t.Parallel()
	const script = `cd "$1"; mkdir link copy; ln -s "$0/skerry" link; cp "$0/skerry" copy
		link/skerry dev --log-level loud; copy/skerry dev; echo "dev: $?"; copy/skerry doctor; echo "doctor: $?"; copy/skerry version`
	out, err := exec.Command("bash", "-c", script, devtest.BinDir, t.TempDir()).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	const remedy = "copy/skerry-dev: no such file or directory; install skerry-dev and runnerd-shim beside skerry\n"
	for _, want := range []string{"log.level", remedy + "dev: 125\n", remedy + "doctor: 125\n"} {
		if !strings.Contains(string(out), want) {
			t.Errorf("no %q in:\n%s", want, out)
		}
	}
}

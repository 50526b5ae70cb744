package cleanup

import (
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestOnlyPlainCleanupPassesAQuota(t *testing.T) {
	for command, want := range map[string]bool{"rm -rf 'my data' out/*.bin\n": true, "du -sh .": true, "rm a; make": false, "rm a\nmake": false,
		"ls > big": false, "rm $(make)": false, "rm `make`": false, "rm a && make": false, "rmx": false, "PATH=. rm a": false, "": false} {
		if got := Request(&skerryv1.RunShellRequest{Command: command}); got != want {
			t.Errorf("%q: got %v", command, got)
		}
	}
	if Request(&skerryv1.RunCommandRequest{Program: "rm", Options: &skerryv1.RunOptions{Env: map[string]string{"PATH": "."}}}) {
		t.Error("a variable can replace rm")
	}
}

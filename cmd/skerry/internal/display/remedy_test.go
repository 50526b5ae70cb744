package display

import (
	"errors"
	"testing"

	"skerry.internal/internal/api/action"
	"skerry.internal/proto/problem"
)

func TestWithCommands(t *testing.T) {
	sent := problem.Missing("path", "no file ListFiles").Suggest("check the path with %s", action.ListFiles)
	tunnel := problem.Missing("tunnelId", "no tunnel").Suggest("open one with %s", action.OpenHostTunnel)
	for err, want := range map[error]string{
		problem.Connect(tunnel):             "tunnelId: no tunnel; open one with skerry port-forward --reverse",
		problem.Connect(sent):               "path: no file ListFiles; check the path with skerry file ls",
		errors.New("failed; use ListFiles"): "failed; use ListFiles",
	} {
		if got := WithCommands(err); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

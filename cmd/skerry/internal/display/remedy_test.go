package display

import (
	"errors"
	"testing"

	"skerry.internal/internal/api/action"
	"skerry.internal/proto/problem"
)

func TestWithCommands(t *testing.T) {
	sent := problem.Missing("path", "no file ListFiles").Suggest("check the path with %s", action.ListFiles)
	for err, want := range map[error]string{
		problem.Connect(sent):               "path: no file ListFiles; check the path with skerry file ls",
		errors.New("failed; use ListFiles"): "failed; use ListFiles",
	} {
		if got := WithCommands(err); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

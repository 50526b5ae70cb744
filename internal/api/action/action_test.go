package action

import (
	"testing"

	"skerry.internal/proto/problem"
)

func TestWordingReplacesOnlyKnownActions(t *testing.T) {
	newer := problem.Action{Name: "newer", Text: "ReadFiles"}
	e := problem.Missing("path", "not found").Suggest("use %s or %s on %s", newer, ReadFile, "ReadFile.go")
	if got := (Wording{ReadFile.Name: "cat"}).Remedy(e.Proto()); got != "use ReadFiles or cat on ReadFile.go" {
		t.Error(got)
	}
}

func TestRewordKeepsAnUnknownAction(t *testing.T) {
	w := Wording{ReadFile.Name: "cat"}
	for a, want := range map[problem.Action]string{ReadFile: "use cat or ListFiles", ListFiles: "use ReadFile or ListFiles"} {
		if got := w.Reword("use ReadFile or ListFiles", a); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

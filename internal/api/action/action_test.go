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

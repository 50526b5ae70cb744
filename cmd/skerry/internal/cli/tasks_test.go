package cli

import (
	"slices"
	"strings"
	"testing"
)

func TestHelpGroupsCommandsByTask(t *testing.T) {
	root := (&app{}).command()
	for _, c := range root.Commands() {
		if c.GroupID == "" && c.IsAvailableCommand() && !slices.Contains([]string{"completion", "version"}, c.Name()) {
			t.Errorf("%s has no task; add it to one in tasks.go", c.Name())
		}
	}
	_, sections, _ := strings.Cut(root.UsageString(), " Commands:")
	first, _, _ := strings.Cut(sections, "\n\n")
	if !strings.Contains(first, "\n  sh ") || strings.Contains(first, "admin") {
		t.Errorf("the first section should have sh, and no command for admins:%s", first)
	}
}

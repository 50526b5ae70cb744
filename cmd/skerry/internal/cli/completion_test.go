package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// What can be asked for is completed: each command that takes an id, a name or a
// path of the cluster says where these come from, and no other is in the table.
func TestEveryArgumentHasCompletions(t *testing.T) {
	// Names that no cheap call of an agent lists.
	without := map[string]bool{"cluster remove": true, "cluster transfer-leadership": true, "cluster deny": true, "join-token revoke": true, "token revoke": true,
		"output read": true, "env cancel": true, "cluster join-token revoke": true,
		"cluster snapshot": true, "cluster restore": true}
	asks := regexp.MustCompile(`^\S+ \[?(ID|NAME|EXECUTION|PATH|REMOTE|LOCAL|REVISION|WORKSPACE|JOB|WORKLOAD|FILE|SNAPSHOT|TOKEN_ID|DEVICE|REF)\b`)
	seen := map[string]bool{}
	var walk func(*cobra.Command)
	walk = func(c *cobra.Command) {
		_, name, _ := strings.Cut(c.CommandPath(), " ")
		seen[name] = true
		if asks.MatchString(c.Use) && argumentSources[name] == nil && !without[name] {
			t.Errorf("%s: its arguments are not completed", c.Use)
		}
		for _, below := range c.Commands() {
			walk(below)
		}
	}
	walk((&app{}).command())
	for name := range argumentSources {
		if !seen[name] {
			t.Errorf("completions for %q, which is no command", name)
		}
	}
}

// Names with characters that act on a terminal or end a line are not offered.
func TestHarmfulWordsAreNotOffered(t *testing.T) {
	for _, name := range []string{"", "a\nb", "a\tb", "\x1b[2J", "\u202e"} {
		if got := word(name); got != nil {
			t.Errorf("%q is offered as %q", name, got)
		}
	}
	if got := word("dir/a b", "x\ty\n"); len(got) != 1 || got[0] != "dir/a b\tx\u00b7y\u00b7" {
		t.Errorf("%q", got)
	}
}

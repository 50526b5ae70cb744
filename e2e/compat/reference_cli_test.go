package compat

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"skerry.internal/internal/testkit/docstest"
)

func TestReferenceCLI(t *testing.T) {
	t.Parallel()
	bin := currentBinaries(t)
	docstest.Check(t, "cli.md", `# Command reference

The help of [skerry](#skerry), [runnerd](#runnerd) and [coordinator](#coordinator). Flags that a command
inherits are described at its parent. For an introduction, see [the skerry command](../guides/command-line.md).
`+helpPages(t, bin, "skerry")+helpPages(t, bin, "runnerd")+helpPages(t, bin, "coordinator"))
}

// helpPages renders the help of a command and its subcommands.
func helpPages(t *testing.T, bin string, words ...string) string {
	help := helpOf(t, bin, words)
	own, inherited, _ := strings.Cut(help, "\nGlobal Flags:\n")
	kept := slices.DeleteFunc(strings.Split(own, "\n"), func(line string) bool {
		return strings.HasPrefix(line, "  -h, --help") || strings.HasPrefix(line, `Use "`)
	})
	own = strings.TrimSuffix(strings.TrimSpace(strings.Join(kept, "\n")), "\n\nFlags:")
	if inherited != "" {
		own += "\n\nInherited flags:"
	}
	for _, flag := range flagLine.FindAllStringSubmatch(inherited, -1) {
		own += " " + flag[2]
	}
	page := fmt.Sprintf("\n#%s %s\n\n```text\n%s\n```\n", strings.Repeat("#", len(words)), strings.Join(words, " "), own)
	for _, section := range commandSection.FindAllStringSubmatch(help, -1) {
		for _, line := range lines(section[1]) {
			if name := strings.Fields(line)[0]; name != "help" && name != "completion" {
				page += helpPages(t, bin, append(slices.Clip(words), name)...)
			}
		}
	}
	return page
}

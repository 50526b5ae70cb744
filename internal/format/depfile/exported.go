package depfile

import (
	"fmt"
	"slices"
	"strings"

	"skerry.internal/internal/base/lazyre"
)

// otherSystems are recognized by what conda writes in an export: its prefix, the
// platform in a list's heading, and packages that exist only for that system.
var otherSystems = []struct {
	name           string
	mark, packages lazyre.Regexp
}{
	{"macOS", lazyre.New(`^(prefix: *["']?/(Users|opt/homebrew|usr/local/Caskroom|Applications|Volumes)/|# platform: osx-)`),
		lazyre.New(`^(appnope|python\.app|pyobjc(-[\w-]+)?|\w+_osx-(64|arm64)|tensorflow-(macos|metal))$`)},
	{"Windows", lazyre.New(`^(prefix: *["']?[A-Za-z]:[\\/]|# platform: win-)`),
		lazyre.New(`^(vc|vc14_runtime|vs20\d\d_runtime|ucrt|pywin32|pywinpty|winpty|win_inet_pton|wincertstore|m2w64-[\w-]+|\w+_win-64)$`)},
}

// withBuild matches NAME=VERSION=BUILD.
var withBuild = lazyre.New(`^[^=<>\s]+=[^=<>\s]+=[^=<>\s]+$`)

// noteOtherSystem sets OtherSystem if conda exported the file on macOS or Windows.
func (f *File) noteOtherSystem(text string) {
	hasBuilds := slices.ContainsFunc(f.Conda, func(e Entry) bool { return withBuild.MatchString(e.Text) })
	hasVersions := slices.ContainsFunc(f.Conda, func(e Entry) bool { return strings.Contains(e.Text, "=") })
	for _, system := range otherSystems {
		var own []string
		for _, e := range slices.Concat(f.Conda, f.Pip) {
			if name := projectName().FindString(e.Text); system.packages.MatchString(name) && !strings.Contains(e.Text, ";") {
				own = append(own, name)
			}
		}
		marked := hasLine(text, ":", system.mark())
		if len(own) == 0 && (!marked || !hasVersions) {
			continue
		}
		f.OtherSystem = exportAdvice(system.name, hasBuilds, own)
		return
	}
}

func exportAdvice(system string, hasBuilds bool, own []string) string {
	advice := fmt.Sprintf("the file is from %s, but this runner is %s, where builds and some packages differ; "+
		"on that machine, write it with: conda env export --from-history, and copy the pip section into it", system, condaPlatform)
	var edits []string
	if len(own) > 0 {
		edits = append(edits, listed(own))
	}
	if hasBuilds {
		edits = append(edits, "the build after each version")
	}
	return advice + "; without that machine, keep only the packages that you use" + prefixed(", and remove ", strings.Join(edits, " and "))
}

package fit

import (
	"strings"

	"skerry.internal/internal/base/netfallback"
)

// AtLeast reports whether a sandbox tier, as a runner tells it, is at least as
// strong as another: a tier is a list of guarantees, and who makes the sandbox
// (bwrap-, containerd-) does not count. "none" is weaker than any other. A runner
// without network namespaces meets only a tier that names a fallback.
func AtLeast(tier, least string) bool {
	tier, fallback := netfallback.Split(tier)
	least, accepted := netfallback.Split(least)
	have, want := guarantees(tier), guarantees(least)
	for guarantee := range want {
		if !have[guarantee] {
			return false
		}
	}
	return fallback == "" || accepted != "" || len(want) == 0
}

func guarantees(tier string) map[string]bool {
	for _, backend := range []string{"bwrap-", "containerd-"} {
		tier = strings.TrimPrefix(tier, backend)
	}
	out := make(map[string]bool)
	for _, part := range strings.Split(tier, "+") {
		if part != "" && part != "none" {
			out[part] = true
		}
	}
	return out
}

package visit

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// ChangePrefix begins the keys of SettingsReport.content that only the change of an environment observes.
const ChangePrefix = "change."

const (
	// SourcesKey has a runner's environments.shared_id, or else the package sources that its host adds to the configuration.
	SourcesKey = ChangePrefix + "environments.shared_id"
	// PythonKey has the versioned name of a runner's interpreter, such as python3.13, if that is known.
	PythonKey = ChangePrefix + "python"
)

// HeadHeader gives a home the current revision of an environment that has left with a workspace.
// With it, ListRevisions names the home's instances that mount another revision.
const HeadHeader = "Skerry-Environment-Head"

// alsoObservedByChanges can differ during a visit, if the home can never run its commands.
var alsoObservedByChanges = []string{"environments.python", "environments.r", "environments.per_agent",
	"environments.limits.bytes", "environments.limits.entries"}

// ChangeObstacle says why a visited runner may give an environment other packages than the home would, and
// which key removes the difference. It returns "" if it gives the same. The report of an older runner is nil.
func ChangeObstacle(home string, atHome, there *skerryv1.SettingsReport) (obstacle, remedy string) {
	if atHome == nil || there == nil {
		return "its package sources cannot be compared with those of " + home, "upgrade both runners"
	}
	a, b := atHome.GetContent(), there.GetContent()
	var unequal []string
	otherSources := false
	for _, key := range slices.Sorted(maps.Keys(union(a, b))) {
		switch {
		case a[key] == b[key], key == PythonKey:
		case key == SourcesKey:
			otherSources = true
		case strings.HasPrefix(key, OwnKey(SourcesKey, "")):
			// An address that only one of the hosts has leads to the same server from both.
			otherSources = otherSources || bothDiffer(a, b, key)
		case strings.HasPrefix(key, ChangePrefix), slices.Contains(alsoObservedByChanges, key):
			unequal = append(unequal, strings.TrimPrefix(key, ChangePrefix))
		}
	}
	switch {
	case len(unequal) > 0:
		return "its configuration differs from that of " + home, "make these keys equal: " + strings.Join(unequal, ", ")
	case bothDiffer(a, b, PythonKey):
		return fmt.Sprintf("it has %s, and %s has %s", b[PythonKey], home, a[PythonKey]), "give both the same version in environments.python"
	case otherSources:
		return "its package sources may not be those of " + home, "give the runners the same environments.shared_id, if their sources are interchangeable"
	}
	return "", ""
}

// bothDiffer reports whether two reports both have a key, with different values.
func bothDiffer(a, b map[string]string, key string) bool {
	return a[key] != "" && b[key] != "" && a[key] != b[key]
}

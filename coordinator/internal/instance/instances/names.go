package instances

import (
	"fmt"
	"strings"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// checkNames refuses names that a waiting start would keep on the leader, and that are too long for any runner.
// The runner that checks the rest of a spec may be too old to do so before the start's turn.
func checkNames(spec *skerryv1.InstanceSpec) error {
	if len(spec.GetNetwork()) > maxAnchorName {
		return nameTooLong("spec.network", "use the name of a runner's network policy, or none")
	}
	if len(spec.GetGroup()) > maxAnchorName {
		return nameTooLong("spec.group", "use a shorter name")
	}
	if len(spec.GetJoin()) > maxAnchorName {
		return nameTooLong("spec.join", "use the id of an instance")
	}
	for _, name := range spec.GetVolumes() {
		if len(name) > maxAnchorName {
			return nameTooLong("spec.volumes", "use the name of a runner's volume")
		}
	}
	for _, m := range spec.GetMounts() {
		if len(m.GetVolume()) > maxAnchorName {
			return nameTooLong("spec.mounts", "use the name of a runner's volume")
		}
	}
	return nil
}

func nameTooLong(field, remedy string) error {
	return problem.Limit(field, fmt.Sprintf("%d bytes", maxAnchorName), remedy)
}

// trimSelector copies a selector without its surrounding spaces, which do not count toward the limit of a condition.
func trimSelector(selector []string) (trimmed []string) {
	for _, condition := range selector {
		trimmed = append(trimmed, strings.Clone(strings.TrimSpace(condition)))
	}
	return trimmed
}

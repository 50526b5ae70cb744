package resources

import (
	"slices"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// MayMount reports whether a volume that lists the allowed projects admits a project's agents.
func MayMount(project string, allowed []string) bool {
	return slices.Contains(allowed, project) || slices.Contains(allowed, skerryv1.AllProjects)
}

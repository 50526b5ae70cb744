package instancerecord

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Workflow engines bind each input file by itself.
const maxVolumeMounts, maxMounts = 64, 1024

// CheckMountCount limits what the coordinator looks up, and what a sandbox mounts.
func CheckMountCount(spec *skerryv1.InstanceSpec) error {
	if len(spec.GetMounts()) > maxMounts {
		return problem.Limit("spec.mounts", fmt.Sprintf("%d mounts", maxMounts), "mount their common directory instead")
	}
	volumes := 0
	for _, m := range spec.GetMounts() {
		if m.GetHostPath() == "" && !m.GetCopy() {
			volumes++
		}
	}
	if volumes > maxVolumeMounts {
		return problem.Limit("spec.mounts", fmt.Sprintf("%d mounts", maxVolumeMounts), "use fewer")
	}
	return nil
}

// Volumes returns the sorted names of the runner's volumes that a spec mounts, whole or in part.
func Volumes(spec *skerryv1.InstanceSpec) []string {
	return withMounted(slices.Clone(spec.GetVolumes()), spec, (*skerryv1.InstanceMount).GetVolume)
}

// NamedVolumes returns the sorted names of those that a spec mounts. Copies tie it to no runner, and are left out.
func NamedVolumes(spec *skerryv1.InstanceSpec) []string {
	return withMounted(nil, spec, func(m *skerryv1.InstanceMount) string {
		if m.GetCopy() {
			return ""
		}
		return m.GetNamedVolume()
	})
}

// MountedImages yields the field and the text of each image that a spec mounts.
func MountedImages(spec *skerryv1.InstanceSpec) iter.Seq2[string, string] {
	return func(yield func(field, image string) bool) {
		for i, m := range spec.GetMounts() {
			if m.GetImage() != "" && !yield(fmt.Sprintf("spec.mounts[%d].image", i), m.GetImage()) {
				return
			}
		}
	}
}

func withMounted(names []string, spec *skerryv1.InstanceSpec, nameOf func(*skerryv1.InstanceMount) string) []string {
	for _, m := range spec.GetMounts() {
		if name := nameOf(m); name != "" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// CacheVolumePrefix and 40 hexadecimal digits name the volume of a build's cache mount.
const CacheVolumePrefix = "build-cache-"

// IsCacheVolume reports whether a named volume holds only a build's cache, so that it can be dropped.
func IsCacheVolume(name string) bool {
	digits, ok := strings.CutPrefix(name, CacheVolumePrefix)
	return ok && len(digits) == 40 && strings.Trim(digits, "0123456789abcdef") == ""
}

// LastingVolumes returns the names of an agent's volumes that are not caches.
func LastingVolumes(a *skerryv1.AgentInstances) []string {
	return slices.DeleteFunc(slices.Clone(a.GetNamedVolumes()), IsCacheVolume)
}

// NoNamedVolume is the error for a name that the agent does not have.
func NoNamedVolume(name string) error {
	e := problem.Missing("name", "no named volume %.64q", name)
	e.Remedy = "check the name; a named volume exists from its first mount"
	return e
}

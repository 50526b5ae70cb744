package visit

import (
	"slices"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// OnlyOwner reports whether a held command's settings are no more than its owner. The leader asks a home for such
// settings, with an empty message, if the command has volumes and the home can never run it.
func OnlyOwner(s *skerryv1.CommandSettings) bool { return s != nil && s.GetDefaultTimeout() == nil }

// Volumes describes a runner's volumes.
type Volumes struct {
	Runner string
	// Content is from the runner's report.
	Content  map[string]string
	Writable []string
}

// VolumeObstacle is Obstacle for a command that gets another runner's settings, because its home can never run it.
// A writable volume of the home must still be the same there, and the command must have its owner on a shared one.
func (c Command) VolumeObstacle(home Volumes, owner *skerryv1.HostOwner, there map[string]string) string {
	usesShared := false
	for _, name := range c.Volumes {
		digest := home.Content[VolumePrefix+name]
		isShared := digest != "" && digest == there[VolumePrefix+name]
		if !isShared && slices.Contains(home.Writable, name) {
			return OtherVolume(name, home.Runner)
		}
		usesShared = usesShared || isShared
	}
	differs := func(key string) bool { return home.Content[key] != there[key] }
	hasOtherUID := owner.GetLocal() || owner.GetOfAgent() && differs(OwnersKey) || differs(ProjectPrefix+c.Project)
	if usesShared && hasOtherUID {
		return OtherOwner(c.Project, home.Runner)
	}
	return ""
}

// AmbiguousVolume returns the first of the command's volumes that is writable on one of some runners, and
// may be other storage on another. It returns "" if there is none.
func (c Command) AmbiguousVolume(runners []Volumes) string {
	for _, name := range c.Volumes {
		isWritable := func(r Volumes) bool { return slices.Contains(r.Writable, name) }
		differs := func(r Volumes) bool { return r.Content[VolumePrefix+name] != runners[0].Content[VolumePrefix+name] }
		if slices.ContainsFunc(runners, isWritable) && slices.ContainsFunc(runners, differs) {
			return name
		}
	}
	return ""
}

package visit

import (
	"maps"
	"slices"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// OnlyOwner reports whether a held command's settings are no more than its owner. The leader asks a home for such
// settings, with an empty message, if the command has volumes and the home can never run it.
func OnlyOwner(s *skerryv1.CommandSettings) bool { return s != nil && s.GetDefaultTimeout() == nil }

// Volume is what a runner reports of one. The zero value stands for a runner that lacks it, or has not reported.
type Volume struct {
	// Storage is a digest of its shared_id, or else of the runner's name. Daemon is one of the daemon's user and groups.
	Storage, Daemon  string
	Shared, Writable bool
}

const sharedWord, writableWord = "shared", "writable"

// Content returns the volume's value in SettingsReport.content.
func (v Volume) Content() string {
	words := []string{v.Storage, v.Daemon}
	if v.Shared {
		words = append(words, sharedWord)
	}
	if v.Writable {
		words = append(words, writableWord)
	}
	return strings.Join(words, " ")
}

func volumeIn(content map[string]string, name string) Volume {
	words := strings.Fields(content[VolumePrefix+name])
	if len(words) < 2 {
		return Volume{}
	}
	return Volume{Storage: words[0], Daemon: words[1], Shared: slices.Contains(words, sharedWord), Writable: slices.Contains(words, writableWord)}
}

// OtherDisk returns the first of the command's volumes that may be other storage on b than on a, and is writable on either.
// It returns "" if there is none. A runner without a report can have any volume that is not shared.
func (c Command) OtherDisk(a, b *skerryv1.SettingsReport) string {
	lacksReport := a == nil || b == nil
	for _, name := range c.Volumes {
		x, y := volumeIn(a.GetContent(), name), volumeIn(b.GetContent(), name)
		differs := x.Storage != "" && y.Storage != "" && x.Storage != y.Storage
		mayDiffer := lacksReport && !x.Shared && !y.Shared
		isOther, isWritable := differs || mayDiffer, x.Writable || y.Writable
		if isOther && isWritable {
			return name
		}
	}
	return ""
}

// IsShared reports whether a runner has declared one of its volumes shared.
func IsShared(r *skerryv1.SettingsReport, volume string) bool {
	return volumeIn(r.GetContent(), volume).Shared
}

// LeavesShared returns the first of the command's volumes that is shared on a, and known to be other storage on b. It returns "" if there is none.
func (c Command) LeavesShared(a, b *skerryv1.SettingsReport) string {
	for _, name := range c.Volumes {
		x, y := volumeIn(a.GetContent(), name), volumeIn(b.GetContent(), name)
		if x.Shared && y.Storage != "" && x.Storage != y.Storage {
			return name
		}
	}
	return ""
}

// HasOtherUID reports whether the command may have another host user on b than on a, on a volume that both share.
// owner is the one that it has at home.
func (c Command) HasOtherUID(a, b *skerryv1.SettingsReport, owner *skerryv1.HostOwner) bool {
	differs := func(key string) bool { return a.GetContent()[key] != b.GetContent()[key] }
	usesAgentUID := a.GetContent()[ProjectPrefix+c.Project] == ""
	mayHaveOtherAgentUID := owner.GetLocal() || differs(OwnersKey)
	hasOtherAgentUID := usesAgentUID && mayHaveOtherAgentUID
	return slices.ContainsFunc(c.Volumes, func(name string) bool {
		x, y := volumeIn(a.GetContent(), name), volumeIn(b.GetContent(), name)
		if !x.Shared || x.Storage != y.Storage {
			return false
		}
		return x.Daemon != y.Daemon || differs(ProjectPrefix+c.Project) || hasOtherAgentUID
	})
}

// VolumeContent returns the entries of a report that OtherDisk reads.
func VolumeContent(r *skerryv1.SettingsReport) map[string]string {
	content := maps.Clone(r.GetContent())
	maps.DeleteFunc(content, func(key, _ string) bool { return !strings.HasPrefix(key, VolumePrefix) })
	return content
}

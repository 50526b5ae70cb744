package instancerecord

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Limits of a record in the history, in bytes.
const (
	maxLabels = 4 << 10
	maxText   = 1000
)

// Name returns the container's name, or "".
func Name(in *skerryv1.Instance) string { return in.GetSpec().GetLabels()[ending.LabelName] }

// Image returns the image as the user named it.
func Image(in *skerryv1.Instance) string {
	return cmp.Or(in.GetSpec().GetLabels()[ending.LabelImage], in.GetSpec().GetImage())
}

// ForHistory returns what the history keeps. It shares messages with in.
func ForHistory(in *skerryv1.Instance) *skerryv1.InstanceRecord {
	r := &skerryv1.InstanceRecord{Id: in.Id, Agent: in.Agent, Runner: in.Runner, Name: Clip(Name(in)), Image: Clip(Image(in)),
		Labels: keptLabels(in.GetSpec().GetLabels()), IdempotencyKey: in.IdempotencyKey, Created: in.Created, Stopped: in.Stopped,
		ExitCode: in.ExitCode, EndOwner: in.EndOwner, EndCause: in.EndCause, Fault: in.Fault, StartTimes: in.StartTimes,
		Emulated: in.Emulated, EmulatedTimeouts: in.EmulatedTimeouts, EmulatedKills: in.EmulatedKills, Suspicions: in.Suspicions,
		Changed: cmp.Or(in.Stopped, in.Started, in.Created)}
	if in.Stopped != nil {
		r.Detail = Clip(in.Detail)
	}
	return r
}

// Clip shortens a text for the history.
func Clip(text string) string { return strings.ToValidUTF8(text[:min(len(text), maxText)], "") }

// keptLabels prefers the run's label, and then the short ones. Those of E2B's listener include a sealed token.
func keptLabels(all map[string]string) map[string]string {
	rank := func(key string) int {
		if key == ending.LabelRun {
			return -1
		}
		return len(key) + len(all[key])
	}
	kept, left := map[string]string{}, maxLabels
	for _, key := range slices.SortedFunc(maps.Keys(all), func(a, b string) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(a, b)) }) {
		if size := len(key) + len(all[key]); size <= left && !ofE2B(key) {
			kept[key] = all[key]
			left -= size
		}
	}
	return kept
}

// UserLabels leaves out the labels that Skerry and its listeners add, and Compose's except for the project.
func UserLabels(all map[string]string) map[string]string {
	all = maps.Clone(all)
	maps.DeleteFunc(all, func(key, _ string) bool {
		return ofE2B(key) || slices.Contains(ownLabels, key) || strings.HasPrefix(key, "com.docker.compose.") && key != "com.docker.compose.project"
	})
	return all
}

var ownLabels = []string{ending.LabelName, ending.LabelImage, ending.LabelRun, "docker.name", "docker.id", "docker.listener"}

// StartText describes how long a start took. It returns "" for nil.
func StartText(t *skerryv1.StartTimes) string {
	if t == nil {
		return ""
	}
	d := func(ms uint32) time.Duration { return time.Duration(ms) * time.Millisecond }
	return fmt.Sprintf("queue %s, pull %s, unpacking %s, boot %s", d(t.QueueMs), d(t.PullMs), d(t.UnpackMs), d(t.BootMs))
}

// FaultText returns a fault's cause and detail, or "" for nil.
func FaultText(f *skerryv1.InstanceFault) string {
	return strings.TrimSuffix(f.GetCause()+": "+f.GetDetail(), ": ")
}

func ofE2B(label string) bool { return label == "e2b" || strings.HasPrefix(label, "e2b.") }

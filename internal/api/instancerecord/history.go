package instancerecord

import (
	"cmp"
	"maps"
	"slices"
	"strings"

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
		Changed: cmp.Or(in.Stopped, in.Started, in.Created)}
	if in.Stopped != nil {
		r.Detail = Clip(in.Detail)
	}
	return r
}

// Clip shortens a text for the history.
func Clip(text string) string { return strings.ToValidUTF8(text[:min(len(text), maxText)], "") }

// keptLabels prefers the run's label, and then the short ones.
func keptLabels(all map[string]string) map[string]string {
	rank := func(key string) int {
		if key == ending.LabelRun {
			return -1
		}
		return len(key) + len(all[key])
	}
	kept, left := map[string]string{}, maxLabels
	for _, key := range slices.SortedFunc(maps.Keys(all), func(a, b string) int { return cmp.Or(rank(a)-rank(b), cmp.Compare(a, b)) }) {
		if size := len(key) + len(all[key]); size <= left {
			kept[key] = all[key]
			left -= size
		}
	}
	return kept
}
